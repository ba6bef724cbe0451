//! `tepui backups`: the place outside for backups of volumes and of the cluster's state.

mod show;
pub mod storage;

use super::Consent;
use super::operations::follow::{Follower, new_id};
use super::service::{Service, absolute, after, consents, done, failed, until};
use super::volumes::backups::Backups;
use crate::contexts::To;
use crate::failure::Failure;
use crate::session::{Session, encoded};
use crate::text::counted;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::ops::ControlFlow::{Break, Continue};
use std::path::PathBuf;
use std::time::Duration;
use storage::{InvalidStorage, StorageFlags};
use tepui_api::act::Preview;
use tepui_api::schedulers::storage::{BackupPlace, Listed};
use tepui_core::procedure::Kind;

const PATH: &str = "/v2/backup-place";

/// The scheduler waits up to a minute for the storage.
const ENABLE_TIMEOUT: Duration = Duration::from_secs(75);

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
    let mut service = Service::named(session, None)?;
    let service = &mut service;
    if let Some(Verb::Verify { name, wait }) = &flags.verb {
        return verify(session, service, name.as_deref(), *wait);
    }
    if let Some(Verb::Test { name }) = &flags.verb {
        return test(session, service, name);
    }
    let place: BackupPlace = service.get(session, PATH)?;
    match &flags.verb {
        None => show::write(session, service, &place, flags.json),
        Some(Verb::Enable(flags)) => enable(session, service, &place, flags),
        Some(Verb::Disable { consent }) => disable(session, service, &place, *consent),
        Some(Verb::Save { wait }) => {
            service.call(session, "POST", &format!("{PATH}/save"), &json!({}))?;
            let url = await_state(session, service, *wait)?
                .url
                .unwrap_or_default();
            done(
                session,
                Consent::default(),
                &format!("Saved the cluster's state to {url}."),
            )
        }
        Some(Verb::Continue) => {
            service.call(session, "POST", &format!("{PATH}/recovery"), &json!({}))?;
            let text = "The cluster restores its volumes. `tepui backups` shows the progress.";
            done(session, Consent::default(), text)
        }
        Some(Verb::Verify { .. } | Verb::Test { .. }) => unreachable!("it was handled above"),
    }
}

impl From<InvalidStorage> for Failure {
    fn from(why: InvalidStorage) -> Failure {
        Failure::usage(why.to_string())
    }
}

fn await_state(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    wait: Wait,
) -> Result<BackupPlace, Failure> {
    let place = until(session, after(session, wait.timeout), |session| {
        let place: BackupPlace = service.get(session, PATH)?;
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

fn enable(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    current: &BackupPlace,
    flags: &Enable,
) -> Result<(), Failure> {
    let place = flags.storage.place(&flags.place)?;
    let mut preview = Preview {
        title: format!("Store backups in {}?", place.url),
        ..Preview::default()
    };
    let mut effects = vec![String::from(
        "Backups of volumes and of the cluster's state go there, encrypted. Each host needs \
         restic.",
    )];
    if let Some(url) = current.url.as_ref().filter(|url| **url != place.url) {
        effects.push(format!(
            "The backups in {url} stay there, but are no longer listed."
        ));
    }
    if flags.take_over {
        effects.push("Another cluster that uses this place stops making backups.".into());
        effects.push("`tepui init --restore` then restores this cluster's state.".into());
    }
    let mut key = None;
    match &flags.recovery_key_file {
        None if current.url.is_none() => {
            return Err(Failure::usage(
                "add --recovery-key-file PATH: the command writes the key there that opens the \
                 backups",
            ));
        }
        None => {}
        Some(path) => {
            if path.exists() {
                key = Some(storage::read_recovery_key(path)?);
            } else if !flags.consent.dry_run {
                key = Some(storage::create_recovery_key(path)?);
                session.hint(format_args!(
                    "Wrote a new recovery key to {}.",
                    path.display()
                ));
            }
            effects.push(format!(
                "The recovery key is in {}. Without it, nothing can be restored after a total \
                 loss.",
                path.display()
            ));
            effects.push(String::from(
                "Copy it now to a safe place outside the cluster, such as a password manager.",
            ));
            preview.typed = Some(String::from("saved"));
        }
    }
    preview.effects = effects;
    if !consents(session, &preview, flags.consent)? {
        return Ok(());
    }
    let body = json!({
        "url": place.url, "credentials": place.credentials, "takeOver": flags.take_over,
        "recoveryKey": key.map(|key| key.reveal()),
    });
    session.timeout = session.timeout.max(ENABLE_TIMEOUT);
    service.call(session, "PUT", PATH, &body)?;
    let enabled = await_state(session, service, flags.wait)?;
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

fn disable(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    current: &BackupPlace,
    consent: Consent,
) -> Result<(), Failure> {
    if let Some(url) = &current.url {
        let preview = Preview {
            title: format!("Stop storing backups in {url}?"),
            effects: vec![
                "Backups of volumes go to other hosts again, and the state is no longer saved."
                    .into(),
                "The backups in the place stay there, but are no longer listed.".into(),
            ],
            ..Preview::default()
        };
        if !consents(session, &preview, consent)? {
            return Ok(());
        }
    }
    // Also without a place, because an earlier attempt may have left the credentials.
    if !consent.dry_run {
        service.call(session, "DELETE", PATH, &Value::Null)?;
    }
    done(
        session,
        consent,
        "Backups go to other hosts of the cluster.",
    )
}

fn test(session: &mut Session<'_, '_>, service: &mut Service, name: &str) -> Result<(), Failure> {
    let listed: Listed = service.get(session, "/v2/volumes")?;
    let meaning = Backups::read(session, service)?.meaning(name, &listed)?;
    let name = absolute(meaning.only()?);
    let id = new_id(Kind::TestRestore);
    let key = if meaning.is_named() {
        "volume"
    } else {
        "appId"
    };
    let body = json!({ "id": id.as_str(), "kind": Kind::TestRestore.name(), key: name });
    let mut follower = Follower::owning(session, &id, Some(&service.framework_id));
    service.call(session, "POST", "/v2/operations", &body)?;
    let text = follower.finish(session)?;
    done(session, Consent::default(), &text)
}

fn verify(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    name: Option<&str>,
    wait: Wait,
) -> Result<(), Failure> {
    let group = name.map(absolute).unwrap_or_default();
    let below = format!("{}/", group.trim_end_matches('/'));
    let mut chosen = Backups::read(session, service)?.merged().backups;
    chosen.retain(|one| {
        !one.is_deleted() && (one.owner() == group || one.owner().starts_with(&below))
    });
    if chosen.is_empty() {
        return Err(Failure::missing(
            "there is no such backup: `tepui volumes backups` lists all",
        ));
    }
    let began = session.now();
    for backup in &chosen {
        let path = format!("/v2/backups/{}/verify", encoded(&backup.id));
        service.call(session, "POST", &path, &json!({}))?;
    }
    let read = until(session, after(session, wait.timeout), |session| {
        let mut all = Backups::read(session, service)?.merged().backups;
        all.retain(|one| !one.is_deleted() && chosen.iter().any(|own| own.id == one.id));
        Ok(match all.iter().filter(|one| one.verifying).count() {
            0 => Break(all),
            left => Continue(format!("{} to read", counted(left, "backups"))),
        })
    })?;
    let mut problems = Vec::new();
    for backup in &read {
        let earlier = chosen.iter().find(|own| own.id == backup.id);
        let is_read = earlier.is_some_and(|earlier| earlier.verified_at != backup.verified_at);
        let why = match &backup.problem {
            Some(why) => why,
            None if is_read => continue,
            None => "the scheduler's leader has changed: try again",
        };
        problems.push(format!(
            "{} of {} ({}): {why}",
            backup.short_id(),
            backup.owner(),
            backup.age(began)
        ));
    }
    for problem in &problems {
        session.say(format_args!("{}", session.shown(problem)))?;
    }
    let count = counted(read.len(), "backups");
    match problems.len() {
        0 => session.say(format_args!("Read {count} in full, without an error.")),
        bad => Err(failed(format!("{bad} of {count} cannot be read"))),
    }
}
