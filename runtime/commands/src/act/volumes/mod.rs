//! `tepui volumes`: the persistent volumes of apps, and the named volumes of groups.

pub(super) mod backups;
mod change;
pub(super) mod checks;
pub(super) mod named;
pub(super) mod transfer;

use super::Consent;
use super::agents::host_names;
use super::steps::absolute;
use crate::contexts::To;
use crate::failure::Failure;
use crate::find::short;
use crate::list::{Shown, refuse_before_subcommand, span};
use crate::session::Session;
use crate::table::{Cell, Head, Table};
use crate::text::{Tone, clock, command, json_line, mib};
use clap::{Args, Subcommand};
use named::Meaning;
use std::path::PathBuf;
use std::time::Duration;
use tepui_api::schedulers::storage::{Listed, Volume};
use tepui_api::schedulers::with_query;

/// Flags of `tepui volumes`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Only list this named volume, the volumes of this app, or those in this group.
    app: Option<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
    /// The scheduler's framework name or ID, if the cluster has several schedulers.
    #[arg(
        long,
        value_name = "FRAMEWORK",
        help_heading = "Cluster",
        global = true
    )]
    framework: Option<String>,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Save a volume to a tar file on this host.
    Save(transfer::Save),
    /// Restore a backup into a new volume for an app. The current volume is kept.
    Restore {
        /// A named volume, or an app that has or mounts one.
        #[arg(value_name = "VOLUME|APP")]
        app: String,
        /// A tar file written by `tepui volumes save` or `save-backup` [default: the app's newest
        /// backup].
        file: Option<PathBuf>,
        /// The backup to restore, from `tepui volumes backups`. It may be one of another app.
        #[arg(long, value_name = "ID", conflicts_with = "file")]
        backup: Option<String>,
        /// The agent for the new volume [default: the agent of the replaced volume. For a backup,
        /// another one if that is lost].
        #[arg(long, value_name = "AGENT")]
        agent: Option<String>,
        /// The volume to replace, if the app has several.
        #[arg(long, value_name = "ID")]
        replace: Option<String>,
        #[command(flatten)]
        steps: Steps,
    },
    /// Replace a volume's data with the files in any tar file. The current data is kept.
    Import(change::Import),
    /// Turn an app's own volume into a named volume of its group, without a copy.
    Convert(change::Convert),
    /// Give a named volume another name, and keep its data. Its apps restart.
    Rename {
        /// The volume's full name.
        #[arg(value_name = "VOLUME")]
        name: String,
        /// The new full name, or a name in the same group.
        new: String,
        /// Remove the volume's size. Otherwise the agent briefly needs its size twice.
        #[arg(long = "without_size")]
        without_size: bool,
        #[command(flatten)]
        steps: Steps,
    },
    /// Recover a kept or replaced volume and attach it to its app. A destroyed app is recreated.
    #[command(visible_alias = "undelete")]
    TakeBack {
        /// A volume ID, or an app or a named volume to recover what it has lost most recently.
        #[arg(value_name = "VOLUME|APP|ID")]
        name: String,
        /// The volumes to replace, if the app has more volumes than are recovered.
        #[arg(long, value_name = "ID")]
        replace: Vec<String>,
        #[command(flatten)]
        steps: Steps,
    },
    /// Stop an instance, copy its volume to another agent, and start it there.
    Move {
        /// A volume ID, an app that has one volume, or a named volume or an app that mounts it.
        /// Named volumes that share an app move together.
        #[arg(value_name = "VOLUME|APP|ID")]
        name: String,
        /// The destination agent: full ID, host name, IP address or host:port.
        #[arg(long = "to", value_name = "AGENT")]
        agent: String,
        #[command(flatten)]
        steps: Steps,
    },
    /// Detach a volume from its app and keep it. The instance starts on an idle or empty volume.
    #[command(visible_alias = "detach")]
    SetAside {
        /// A named volume, or a volume's full ID.
        #[arg(value_name = "VOLUME|ID")]
        id: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// Delete an unused volume and its data.
    Wipe {
        /// A named volume, or a volume's full ID.
        #[arg(value_name = "VOLUME|ID")]
        id: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// List the backups that other hosts store.
    Backups(backups::List),
    /// Back up an app's volumes to another host now. Such a backup is kept until you wipe it.
    Backup {
        /// A named volume, or an app for all volumes that it has or mounts.
        #[arg(value_name = "VOLUME|APP")]
        app: String,
        /// How long to wait for the backup. It continues after that.
        #[arg(long, value_name = "TIME", value_parser = span, default_value = "1h")]
        timeout: Duration,
        /// Has no effect, because the command asks nothing.
        #[arg(short, long)]
        yes: bool,
    },
    /// Save a backup to a tar file on this host.
    SaveBackup(backups::Save),
    /// Delete a backup.
    WipeBackup {
        /// A backup ID, or with --all an app or a named volume.
        #[arg(value_name = "ID|APP|VOLUME")]
        name: String,
        /// Delete all backups of the app or the named volume.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

/// Flags of changes that wait for the scheduler.
#[derive(Clone, Copy, Debug, Args)]
struct Steps {
    /// How long to wait for a new volume, or for the app to stop or start. Copying has no time
    /// limit.
    #[arg(long, value_name = "TIME", value_parser = span, default_value = "5m")]
    timeout: Duration,
    /// Override a deployment of the app that is in progress.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
}

/// The total usage of the volume's paths, and how full the fullest is, as in `39M (8%)`.
fn used(volume: &Volume) -> String {
    if volume.paths.iter().any(|path| path.missing.is_some()) {
        return String::from("missing");
    }
    let mut sum = 0;
    let mut percent = 0;
    for path in &volume.paths {
        let Some(used) = path.used_mib else {
            return String::from("-");
        };
        // Clamp the value, because an agent's numbers are untrusted and their sum must not
        // overflow.
        let used = used.min(u32::MAX.into()) as i64;
        sum += used;
        percent = percent.max(used * 100 / i64::from(path.size_mib.max(1)));
    }
    format!("{} ({percent}%)", mib(sum * 1000))
}

/// Whether an app matches the app or group on the command line.
fn is_chosen(app: &str, group: Option<&str>) -> bool {
    let group = group.unwrap_or_default();
    // Lists take the prefixes of the other subcommands, but show both kinds.
    let group = absolute(group.split_once(':').map_or(group, |(_, name)| name));
    format!("{app}/").starts_with(&format!("{}/", group.trim_end_matches('/')))
}

fn name_deletions(session: &mut Session<'_, '_>, listed: &Listed, wanted: Option<&str>) {
    for one in listed.deleting.iter().chain(&listed.named_deleting) {
        let what = match &one.volume {
            Some(name) => format!("A copy of {name}"),
            None => one.id.clone(),
        };
        if is_chosen(one.volume.as_ref().unwrap_or(&one.app_id), wanted) {
            let host = one.host.as_deref().unwrap_or("its host");
            let text = format!("{what} is deleted as soon as {host} offers it.");
            session.hint(format_args!("{}", session.shown(&text)));
        }
    }
}

/// Reads all pages of the volumes. `framework` is empty for the default scheduler.
fn read(session: &mut Session<'_, '_>, framework: &str) -> Result<Listed, Failure> {
    let path = |after: &str| with_query("volumes", &[("framework", framework), ("after", after)]);
    let mut all: Listed = session.view(&path(""))?;
    while let Some(after) = all.next.take() {
        let page: Listed = session.view(&path(&after))?;
        all.volumes.extend(page.volumes);
        all.deleting.extend(page.deleting);
        all.named_volumes.extend(page.named_volumes);
        all.named_deleting.extend(page.named_deleting);
        all.next = page.next.filter(|next| *next > after);
    }
    Ok(all)
}

/// Lists the app's volumes that remain after its attached volumes were wiped. They may be the only
/// copy of earlier data, so the user decides whether to delete them.
pub fn name_others(session: &mut Session<'_, '_>, framework: Option<&str>, app: &str) {
    let framework = framework.unwrap_or_default();
    // Ignore errors: the app is already destroyed.
    let listed = read(session, framework).unwrap_or_default();
    let app = absolute(app);
    backups::name_remaining(session, framework, &app);
    for one in &listed.volumes {
        if one.app_id == app && !one.is_attached() {
            let state = &one.state;
            let wipe = command(&["volumes", "wipe", &one.id]);
            let text = format!("A {state} volume of {app} remains: `{wipe}` deletes it.");
            session.hint(format_args!("{}", session.shown(&text)));
        }
    }
}

/// The volumes of an app's instances.
fn attached<'v>(all: &'v [Volume], app: &str) -> Vec<&'v Volume> {
    let is_own = |one: &&Volume| one.app_id == app && one.is_attached();
    all.iter().filter(is_own).collect()
}

/// Resolves a volume id, or an app with exactly one attached volume. If the app has no attached
/// volume, its only detached volume is used.
fn one<'v>(all: &'v [Volume], name: &str) -> Result<&'v Volume, Failure> {
    let app = absolute(name);
    let mut found = match all.iter().find(|one| one.id == name) {
        Some(volume) => vec![volume],
        None => attached(all, &app),
    };
    if found.is_empty() {
        found.extend(all.iter().filter(|one| one.app_id == app));
    }
    match found[..] {
        [volume] => Ok(volume),
        [] => Err(missing(name)),
        _ => Err(several(&app, "specify one by its ID")),
    }
}

/// Resolves a volume's full ID. Commands that can lose data do not accept an app in its place.
fn by_id<'v>(all: &'v [Volume], id: &str) -> Result<&'v Volume, Failure> {
    if let Some(volume) = all.iter().find(|one| one.id == id) {
        return Ok(volume);
    }
    let app = absolute(id);
    if all.iter().any(|one| one.app_id == app) {
        return Err(Failure::missing(format!(
            "{app} is an app, but this command requires a volume's full ID: see `tepui volumes \
             {app}`"
        )));
    }
    Err(missing(id))
}

fn missing(name: &str) -> Failure {
    let name = short(name);
    Failure::missing(format!(
        "{name} is neither a volume nor an app with a volume: see `tepui volumes`"
    ))
}

fn several(app: &str, advice: &str) -> Failure {
    let app = short(app);
    Failure::missing(format!(
        "{app} has several volumes: {advice}. `tepui volumes` lists them"
    ))
}

impl Verb {
    /// Finds the app or the named volumes that the subcommand is about.
    fn meaning(&self, session: &mut Session<'_, '_>, listed: &Listed) -> Result<Meaning, Failure> {
        let of = |argument: &str| Meaning::of(argument, listed, &[]);
        Ok(match self {
            Verb::Save(transfer::Save { name, .. })
            | Verb::Import(change::Import { name, .. })
            | Verb::Restore { app: name, .. }
            | Verb::Backup { app: name, .. }
            | Verb::Move { name, .. } => of(name)?,
            Verb::TakeBack { name, .. } => match of(name)? {
                // An app that has changed to named volumes may have left its own behind.
                Meaning::Mounted(app, _) if listed.volumes.iter().any(|one| one.app_id == app) => {
                    Meaning::Own(app)
                }
                other => other,
            },
            Verb::SetAside { id, .. } | Verb::Wipe { id, .. } => of(id)?.without_mounts(),
            Verb::WipeBackup { name, .. } => {
                let all = backups::Backups::list(session, &listed.framework_id)?;
                all.meaning(name, listed)?.without_mounts()
            }
            Verb::Rename { name, .. } => Meaning::Named(absolute(name.trim_prefix(named::VOLUME))),
            // These read their arguments themselves.
            Verb::Convert(_) | Verb::Backups(_) | Verb::SaveBackup(_) => {
                Meaning::Own(String::new())
            }
        })
    }
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let framework = flags.framework.as_deref().unwrap_or_default();
    let Some(verb) = &flags.verb else {
        let wanted = flags.app.as_deref();
        return flags.shown.list(
            session,
            flags.json,
            &["id", "name"],
            &mut |session, is_json| {
                let listed = read(session, framework)?;
                list(session, &listed, wanted, is_json)?;
                if !is_json {
                    name_deletions(session, &listed, wanted);
                }
                Ok(())
            },
        );
    };
    refuse_before_subcommand(&flags.shown)?;
    let listed = read(session, framework)?;
    let meaning = verb.meaning(session, &listed)?;
    let is_named = meaning.is_named();
    let copies = named::as_owned(&listed);
    let all = if is_named { &copies } else { &listed.volumes };
    let mut at = change::Changer {
        session,
        framework: &listed.framework_id,
        all,
        is_named,
    };
    // For the commands that take an owner, the ID of a copy stands for its named volume.
    let owner = |name: &str| match copies.iter().find(|one| is_named && one.id == name) {
        Some(copy) => copy.owner().to_owned(),
        None => absolute(name),
    };
    let exact = if is_named { named::copy } else { by_id };
    match verb {
        Verb::Save(flags) => {
            let find = if is_named { named::copy } else { one };
            transfer::save(at.session, find(all, meaning.only()?)?, flags)
        }
        Verb::Restore {
            file,
            backup,
            agent,
            replace,
            steps,
            ..
        } => {
            let choices = change::Choices {
                file: file.as_deref(),
                backup: backup.as_deref(),
                agent: agent.as_deref(),
                replace: replace.as_deref(),
            };
            at.restore(&owner(meaning.only()?), &choices, *steps)
        }
        Verb::Import(flags) => at.import(&owner(meaning.only()?), flags),
        Verb::Convert(flags) => at.convert(flags),
        Verb::Rename {
            new,
            without_size,
            steps,
            ..
        } => at.give_names(
            meaning.only()?,
            std::slice::from_ref(new),
            *without_size,
            *steps,
        ),
        Verb::TakeBack { replace, .. } if is_named && !replace.is_empty() => Err(Failure::usage(
            "--replace does not apply to a named volume, which has only one current copy",
        )),
        Verb::TakeBack { replace, steps, .. } => at.take_back(meaning.only()?, replace, *steps),
        // All volumes of an app are in one set, so any of them stands for it.
        Verb::Move { agent, steps, .. } if is_named => {
            at.relocate_named(&meaning.all()[0], agent, *steps)
        }
        Verb::Move { agent, steps, .. } => at.relocate(meaning.only()?, agent, *steps),
        Verb::SetAside { consent, .. } => at.set_aside(exact(all, meaning.only()?)?, *consent),
        Verb::Backups(flags) => backups::list(at.session, &listed, flags),
        Verb::Backup { timeout, .. } => {
            let mut names = meaning.all().iter();
            names.try_for_each(|name| at.back_up(&owner(name), *timeout))
        }
        Verb::SaveBackup(flags) => backups::save(at.session, &listed, flags),
        Verb::WipeBackup { all, consent, .. } => at.wipe_backups(meaning.only()?, *all, *consent),
        Verb::Wipe { consent, .. } => at.wipe(exact(all, meaning.only()?)?, *consent),
    }
}

fn list(
    session: &mut Session<'_, '_>,
    listed: &Listed,
    wanted: Option<&str>,
    is_json: bool,
) -> Result<(), Failure> {
    let mut own = Vec::from_iter(
        listed
            .volumes
            .iter()
            .filter(|one| is_chosen(&one.app_id, wanted)),
    );
    own.sort_by(|one, other| one.app_id.cmp(&other.app_id));
    let copies = named::chosen(listed, wanted);
    if is_json {
        return own.iter().chain(&copies).try_for_each(|one| {
            let json = serde_json::to_string(one).expect("plain data");
            session.say(format_args!("{}", json_line(&json)))
        });
    }
    if own.is_empty() && copies.is_empty() {
        session.hint(format_args!("There are no volumes."));
    }
    if !own.is_empty() {
        table(session, &own)?;
    }
    if !own.is_empty() && !copies.is_empty() {
        session.say(format_args!(""))?;
    }
    if !copies.is_empty() {
        named::table(session, &copies)?;
    }
    Ok(())
}

fn table(session: &mut Session<'_, '_>, all: &[&Volume]) -> Result<(), Failure> {
    let head = |title| Head {
        title,
        is_number: matches!(title, "SIZE" | "USED" | "NUMBER"),
    };
    let has_numbers = all.iter().any(|one| one.number.is_some());
    let mut heads = vec!["APP", "STATE", "AGENT", "SIZE", "USED", "KEPT UNTIL"];
    heads.extend(has_numbers.then_some("NUMBER"));
    heads.push("ID");
    let heads = heads.into_iter().map(head).collect();
    // Do not fit the table to the terminal, since a truncated id would be useless.
    let mut table = Table::new(heads, None, session.around.has_colour);
    let now = session.now();
    let names = host_names(session);
    let rows = all.iter().map(|one| {
        let size: i64 = one.paths.iter().map(|path| i64::from(path.size_mib)).sum();
        let tone = match one.is_attached() {
            true => Tone::Plain,
            false => Tone::Quiet,
        };
        let until = one.kept_until.map_or("-".into(), |until| clock(until, now));
        let app = one.app_id.clone();
        let id = one.id.clone();
        let name = names.get(&one.agent_id).cloned();
        let number = one.number.map_or("-".into(), |number| number.to_string());
        let mut texts = vec![
            app,
            one.state.clone(),
            name.unwrap_or_else(|| one.place()),
            mib(size * 1000),
            used(one),
            until,
        ];
        texts.extend(has_numbers.then_some(number));
        texts.push(id);
        Vec::from_iter(texts.into_iter().map(|text| Cell::new(text, tone)))
    });
    table.write(session.around.out, rows.collect())?;
    if (all.iter()).any(|one| one.state == "replaced" && one.kept_until.is_none()) {
        // Otherwise the hint would appear above the table.
        session.around.out.flush()?;
        session.hint(format_args!(
            "A replaced volume without a time in KEPT UNTIL does not expire. It may have data that \
             its app lacks: `tepui volumes undelete ID` recovers it, and `tepui volumes wipe ID` \
             deletes it."
        ));
    }
    Ok(())
}
