//! `tepui backups`: the place outside for backups of volumes and of the cluster's state.

mod show;
pub mod storage;

use super::steps::{after, consents, done, failed, until};
use super::volumes::checks;
use super::{Consent, setup};
use crate::contexts::To;
use crate::failure::Failure;
use crate::session::Session;
use clap::{Args, Subcommand};
use serde_json::json;
use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use std::path::PathBuf;
use std::time::Duration;
use storage::{InvalidStorage, StorageFlags};
use tepui_api::change::Change;
use tepui_api::change::setup::{Confidential, PlaceSettings};
use tepui_api::schedulers::network::BackupPlace;
use tepui_restic::Credentials;

const PATH: &str = "backup-place";

/// Flags of `tepui backups`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Send all further backups to S3-compatible storage, an SFTP server or a mounted directory.
    /// Repeat it to change the credentials.
    Enable(Enable),
    /// Send backups to other hosts again. Those in the place stay there, but are no longer listed.
    Disable {
        #[command(flatten)]
        consent: Consent,
    },
    /// Save the cluster's state now. `tepui volumes backup` does that for a volume.
    Save {
        #[command(flatten)]
        wait: Wait,
    },
    /// Read backups in full, and fail if one is damaged.
    Verify {
        /// An app, a named volume or a group [default: all].
        #[arg(value_name = "VOLUME|APP")]
        name: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Run the `test` of a `backup` now: restore the newest backup into a scratch volume, and check
    /// the data.
    Test {
        /// An app or a named volume.
        #[arg(value_name = "VOLUME|APP")]
        name: String,
    },
    /// After `tepui init --restore`, restore the volumes without waiting for further hosts.
    Continue,
}

#[derive(Clone, Copy, Debug, Args)]
struct Wait {
    /// Stop waiting after this time and exit with code 124. The cluster continues.
    #[arg(long, value_name = "TIME", value_parser = crate::list::span, default_value = "1h")]
    timeout: Duration,
}

#[derive(Clone, Debug, Args)]
struct Enable {
    /// s3:https://HOST/BUCKET[/PATH], sftp:USER@HOST:/PATH, or a directory that is mounted on all
    /// hosts. S3 needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    place: String,
    /// The file with the recovery key, which opens all backups. It is created if it does not exist.
    /// It is required the first time.
    #[arg(long = "recovery_key_file", value_name = "PATH")]
    recovery_key_file: Option<PathBuf>,
    #[command(flatten)]
    storage: StorageFlags,
    /// Use the place although another cluster has used it last. That one stops making backups.
    #[arg(long = "take_over")]
    take_over: bool,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    consent: Consent,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    match &flags.verb {
        None => {
            let place: BackupPlace = session.view(PATH)?;
            show::write(session, &place, flags.json)
        }
        Some(Verb::Enable(flags)) => enable(session, flags),
        Some(Verb::Disable { consent }) => {
            setup::make(session, &Change::DisableBackups {}, *consent)
        }
        Some(Verb::Save { wait }) => {
            setup::apply(session, &Change::SaveState {}, "")?;
            let url = await_state(session, *wait)?.url.unwrap_or_default();
            let text = format!("Saved the cluster's state to {url}.");
            done(session, Consent::default(), &text)
        }
        Some(Verb::Continue) => {
            let applied = setup::apply(session, &Change::ContinueRestore {}, "")?;
            done(session, Consent::default(), &applied.done)
        }
        Some(Verb::Verify { name, wait }) => checks::verify(session, name.as_deref(), wait.timeout),
        Some(Verb::Test { name }) => checks::test(session, name),
    }
}

impl From<InvalidStorage> for Failure {
    fn from(why: InvalidStorage) -> Failure {
        Failure::usage(why.to_string())
    }
}

fn await_state(session: &mut Session<'_, '_>, wait: Wait) -> Result<BackupPlace, Failure> {
    let place = until(session, after(session, wait.timeout), |session| {
        let place: BackupPlace = session.view(PATH)?;
        Ok(match place.saving {
            true => Continue(String::from("the cluster's state is being saved")),
            false => Break(place),
        })
    })?;
    match &place.failure {
        Some(why) => Err(failed(format!(
            "the cluster's state was not saved, because {why}"
        ))),
        None => Ok(place),
    }
}

/// The credentials that are set, under the names that the API has for them.
fn by_name(credentials: &Credentials) -> BTreeMap<String, Confidential> {
    let mut all = BTreeMap::new();
    for (name, value) in json!(credentials).as_object().into_iter().flatten() {
        if let Some(text) = value.as_str() {
            all.insert(name.clone(), Confidential(text.to_owned()));
        }
    }
    all
}

fn enable(session: &mut Session<'_, '_>, flags: &Enable) -> Result<(), Failure> {
    let place = flags.storage.place(&flags.place)?;
    let current: BackupPlace = session.view(PATH)?;
    if flags.recovery_key_file.is_none() && current.url.is_none() {
        return Err(Failure::usage(
            "add --recovery-key-file PATH: the command writes the key there that opens the backups",
        ));
    }
    let mut settings = PlaceSettings {
        url: place.url.clone(),
        credentials: by_name(&place.credentials),
        recovery_key: None,
        take_over: flags.take_over,
    };
    let mut preview = setup::plan(session, &Change::EnableBackups(settings.clone()))?.preview;
    if let Some(path) = &flags.recovery_key_file {
        let mut key = None;
        if path.exists() {
            key = Some(storage::read_recovery_key(path)?);
        } else if !flags.consent.dry_run {
            key = Some(storage::create_recovery_key(path)?);
            session.hint(format_args!(
                "Wrote a new recovery key to {}.",
                path.display()
            ));
        }
        settings.recovery_key = key.map(|key| Confidential(key.reveal()));
        // The file is on this host, so the scheduler's plan cannot mention it.
        preview.effects.push(format!(
            "The recovery key is in {}. Without it, nothing can be restored after a total loss.",
            path.display()
        ));
        preview.effects.push(String::from(
            "Copy it now to a safe place outside the cluster, such as a password manager.",
        ));
        preview.typed = Some(String::from("saved"));
    }
    if !consents(session, &preview, flags.consent)? {
        return Ok(());
    }
    setup::apply(session, &Change::EnableBackups(settings), &preview.expect)?;
    let enabled = await_state(session, flags.wait)?;
    let mut text = format!(
        "Backups go to {} now, and the cluster's state is saved.",
        place.url
    );
    if let Some(path) = &flags.recovery_key_file {
        text.push_str(&format!(" Keep {} outside the cluster.", path.display()));
    }
    done(session, flags.consent, &text)?;
    show::hint_at_unscheduled(session, &enabled);
    Ok(())
}
