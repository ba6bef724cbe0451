//! The subcommands that start an operation in the scheduler, and watch it.

use super::super::transfer::{ELECTION, check_archive, check_import, runtime, send_file, spool};
use super::super::{named, one};
use super::{Changer, Steps};
use crate::act::agents;
use crate::act::operations::follow::{Follower, new_id};
use crate::act::steps::{absolute, after, done, failed, until};
use crate::failure::Failure;
use crate::session::Session;
use clap::Args;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow::Break;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;
use tepui_api::change::Change;
use tepui_api::change::data::NewVolume;
use tepui_api::schedulers::named_volumes::group_of;
use tepui_api::schedulers::operations::OperationData;
use tepui_api::schedulers::with_query;
use tepui_api::time::span;
use tepui_api::view::{List, OperationRow};
use tepui_core::procedure::{Kind, Outcome, Phase, ProcedureId};

/// The timeout for renewing an upload's lease. A request to a dead leader must not use the lease
/// up.
const RENEW_TIMEOUT: Duration = Duration::from_secs(10);

/// What the user has specified for a restore. The rest is chosen automatically.
#[derive(Hash)]
pub struct Choices<'a> {
    pub file: Option<&'a Path>,
    pub backup: Option<&'a str>,
    pub agent: Option<&'a str>,
    pub replace: Option<&'a str>,
}

/// Flags of `tepui volumes import`.
#[derive(Clone, Debug, Args)]
pub struct Import {
    /// A named volume, or an app that has one volume.
    #[arg(value_name = "VOLUME|APP")]
    pub name: String,
    /// A tar file, plain or compressed by gzip or zstd, or - for standard input.
    file: PathBuf,
    /// The agent for the new data [default: the agent of the volume].
    #[arg(long, value_name = "AGENT")]
    agent: Option<String>,
    /// The volume to replace, if the app has several instances.
    #[arg(long, value_name = "ID")]
    replace: Option<String>,
    #[command(flatten)]
    steps: Steps,
}

/// Flags of `tepui volumes convert`.
#[derive(Clone, Debug, Args)]
pub struct Convert {
    /// An app with at most one instance.
    pub app: String,
    /// The new volume, by its full name or its name in the app's group. If the app has several
    /// volumes, repeat this with the path of each.
    #[arg(long, value_name = "NAME[:PATH]", required = true)]
    name: Vec<String>,
    /// Give the new volume no size. Otherwise the agent briefly needs its size twice.
    #[arg(long = "without_size")]
    without_size: bool,
    #[command(flatten)]
    steps: Steps,
}

/// Reads `NAME` or `NAME:PATH`. A name without a slash is in the group of `owner`.
fn new_volume(text: &str, owner: &str) -> NewVolume {
    let (name, path) = match text.split_once(':') {
        Some((name, path)) => (name, Some(path.to_owned())),
        None => (text, None),
    };
    let volume = match name.contains('/') {
        true => absolute(name),
        false => format!("{}/{name}", group_of(owner)),
    };
    NewVolume { volume, path }
}

/// One run of a command that starts an operation.
struct Order<'a> {
    kind: Kind,
    /// The id of the new operation. It ends with `suffix`.
    id: ProcedureId,
    /// A hash of the command's arguments, by which a repeated command finds the operation.
    suffix: String,
    /// The file to upload.
    file: Option<&'a Path>,
    steps: Steps,
}

impl<'a> Order<'a> {
    fn new(kind: Kind, arguments: &impl Hash, file: Option<&'a Path>, steps: Steps) -> Order<'a> {
        let mut hasher = DefaultHasher::new();
        arguments.hash(&mut hasher);
        // Another file may have the same name.
        if let Some(found) = file.and_then(|file| file.metadata().ok()) {
            (found.len(), found.modified().ok()).hash(&mut hasher);
        }
        let suffix = format!("-{:08x}", hasher.finish() as u32);
        let id = ProcedureId::parse(&format!("{}{suffix}", new_id(kind)));
        Order {
            kind,
            id: id.expect("the suffix is short and hexadecimal"),
            suffix,
            file,
            steps,
        }
    }
}

/// For the command that has started the operation, or has taken that command's place.
fn follower(session: &mut Session<'_, '_>, id: &ProcedureId, framework: &str) -> Follower {
    Follower::owning(session, id, Some(framework))
}

fn read_data(
    session: &mut Session<'_, '_>,
    id: &ProcedureId,
    framework: &str,
) -> Result<OperationData, Failure> {
    let path = format!("operations/{id}/data");
    session.view(&with_query(&path, &[("framework", framework)]))
}

impl Changer<'_, '_, '_> {
    pub fn relocate(&mut self, name: &str, to: &str, steps: Steps) -> Result<(), Failure> {
        let order = Order::new(Kind::Move, &(absolute(name), to), None, steps);
        if self.joins_running(&order)? {
            return Ok(());
        }
        let volume = one(self.all, name)?;
        let app = &volume.app_id;
        let agent = agents::named_as_target(self.session, to)?;
        if volume.is_attached() && *agent.agent_id == volume.agent_id {
            let text = format!("The volume of {app} is already on {}.", agent.hostname);
            return done(self.session, steps.consent, &text);
        }
        let change = Change::MoveVolume {
            app: app.clone(),
            named: false,
            volume: volume.id.clone(),
            agent: agent.agent_id.to_string(),
            id: Some(order.id.to_string()),
            wait_seconds: Some(seconds(steps.timeout)),
        };
        self.operate(&change, &order)
    }

    /// Moves a named volume, and with it all that share an app with it.
    pub fn relocate_named(&mut self, name: &str, to: &str, steps: Steps) -> Result<(), Failure> {
        let is_meant =
            |one: &&super::Volume| one.is_current() && (one.owner() == name || one.id == name);
        let volume = match self.all.iter().find(is_meant) {
            Some(volume) => volume,
            None if self.all.iter().any(|one| one.id == name) => {
                return Err(failed("only the current copy of a volume can be moved"));
            }
            None => return Err(named::unknown(name)),
        };
        let name = volume.owner();
        let order = Order::new(Kind::Move, &(name, to, true), None, steps);
        if self.joins_running(&order)? {
            return Ok(());
        }
        let agent = agents::named_as_target(self.session, to)?;
        let change = Change::MoveVolume {
            app: name.to_owned(),
            named: true,
            volume: String::new(),
            agent: agent.agent_id.to_string(),
            id: Some(order.id.to_string()),
            wait_seconds: Some(seconds(steps.timeout)),
        };
        self.operate(&change, &order)
    }

    pub fn import(&mut self, name: &str, flags: &Import) -> Result<(), Failure> {
        let steps = flags.steps;
        let is_piped = flags.file == Path::new("-");
        let spooled = is_piped.then(spool).transpose()?;
        let file = spooled.as_ref().map_or(&*flags.file, |copy| copy.path());
        check_import(file)?;
        let arguments = (name, self.is_named, file, &flags.agent, &flags.replace);
        let order = Order::new(Kind::Import, &arguments, Some(file), steps);
        if self.joins_running(&order)? {
            return Ok(());
        }
        let agent = (flags.agent.as_ref()).map(|name| agents::named_as_target(self.session, name));
        let change = Change::ImportVolume {
            app: name.to_owned(),
            named: self.is_named,
            volume: flags.replace.clone(),
            file: match is_piped {
                true => String::from("standard input"),
                false => file.display().to_string(),
            },
            agent: agent.transpose()?.map(|agent| agent.agent_id.to_string()),
            id: Some(order.id.to_string()),
            wait_seconds: Some(seconds(steps.timeout)),
        };
        self.operate(&change, &order)
    }

    pub fn convert(&mut self, flags: &Convert) -> Result<(), Failure> {
        let app = absolute(flags.app.trim_prefix(named::APP));
        self.give_names(&app, &flags.name, flags.without_size, flags.steps)
    }

    /// Gives the data of an app or a named volume to new named volumes.
    pub fn give_names(
        &mut self,
        owner: &str,
        names: &[String],
        without_size: bool,
        steps: Steps,
    ) -> Result<(), Failure> {
        let to = Vec::from_iter(names.iter().map(|text| new_volume(text, owner)));
        let arguments = (owner, self.is_named, &to, without_size);
        let order = Order::new(Kind::Convert, &arguments, None, steps);
        if self.joins_running(&order)? {
            return Ok(());
        }
        let change = Change::ConvertVolume {
            app: owner.to_owned(),
            named: self.is_named,
            to,
            without_size,
            id: Some(order.id.to_string()),
            wait_seconds: Some(seconds(steps.timeout)),
        };
        self.operate(&change, &order)
    }

    pub fn restore(
        &mut self,
        app: &str,
        choices: &Choices<'_>,
        steps: Steps,
    ) -> Result<(), Failure> {
        choices.file.map(check_archive).transpose()?;
        let order = Order::new(
            Kind::Restore,
            &(app, self.is_named, choices),
            choices.file,
            steps,
        );
        if self.joins_running(&order)? {
            return Ok(());
        }
        let agent = (choices.agent).map(|name| agents::named_as_target(self.session, name));
        let change = Change::RestoreVolume {
            app: app.to_owned(),
            named: self.is_named,
            volume: choices.replace.map(str::to_owned),
            backup: choices.backup.map(str::to_owned),
            file: choices.file.map(|file| file.display().to_string()),
            agent: agent.transpose()?.map(|agent| agent.agent_id.to_string()),
            id: Some(order.id.to_string()),
            wait_seconds: Some(seconds(steps.timeout)),
        };
        self.operate(&change, &order)
    }

    /// Previews a change, starts its operation, and watches it.
    fn operate(&mut self, change: &Change, order: &Order<'_>) -> Result<(), Failure> {
        let Steps { force, consent, .. } = order.steps;
        let framework = self.framework;
        let mut owner = None;
        // Ctrl-C must cancel the operation from the moment at which it may exist.
        self.make_with(change, force, consent, &mut |session| {
            owner = Some(follower(session, &order.id, framework));
        })?;
        let Some(mut follower) = owner else {
            return Ok(());
        };
        if let Some(file) = order.file {
            self.upload(&mut follower, &order.id, file)?;
        }
        self.finish(follower, &order.id, order.steps)
    }

    /// Watches the operation that an earlier run of the same command has started. Returns false if
    /// the command has to start one.
    fn joins_running(&mut self, order: &Order<'_>) -> Result<bool, Failure> {
        if order.steps.consent.dry_run {
            return Ok(false);
        }
        let filter = format!("state:running id:{}", &order.suffix[1..]);
        let path = with_query(
            "operations",
            &[("framework", self.framework), ("q", &filter)],
        );
        let listed: List<OperationRow> = self.session.view(&path)?;
        let is_same = |row: &OperationRow| {
            row.is_running() && row.is_kind(order.kind) && row.id.ends_with(&order.suffix)
        };
        let Some(row) = listed.items.into_iter().find(is_same) else {
            return Ok(false);
        };
        let Some(id) = ProcedureId::parse(&row.id) else {
            return Ok(false);
        };
        self.tell(&format!("The operation {id} is already running."));
        if order.file.is_some() {
            // The other command may still be uploading. If it was killed, its lease soon expires.
            let mut watcher = Follower::watching(self.session, &row, None);
            watcher.skip_notes(&row);
            let row = watcher.wait(self.session, &|row| row.is_in(Phase::Starting))?;
            if row.has_outcome(Outcome::Failed) && !row.is_in(Phase::Starting) {
                self.tell(&format!("It has failed: {}", row.latest()));
                return Ok(false);
            }
        }
        let follower = follower(self.session, &id, self.framework);
        self.finish(follower, &id, order.steps).map(|()| true)
    }

    /// Sends the file to the agent of the new volume, once that exists.
    fn upload(
        &mut self,
        follower: &mut Follower,
        id: &ProcedureId,
        file: &Path,
    ) -> Result<(), Failure> {
        // The other volumes of a set are filled from their backups first.
        follower.until(self.session, &|row| {
            ![Phase::Preparing, Phase::Copying, Phase::Loading]
                .into_iter()
                .any(|phase| row.is_in(phase))
        })?;
        let framework = self.framework;
        let end = after(self.session, ELECTION);
        let data = until(self.session, end, |session| {
            read_data(session, id, framework).map(Break)
        });
        let target = data.and_then(|data| {
            let ended = || failed("the operation no longer waits for the upload");
            let masters = (self.session.target.masters.parse()).map_err(Failure::usage)?;
            Ok((masters, data.upload.ok_or_else(ended)?, runtime()?))
        });
        let (masters, upload, runtime) =
            target.map_err(|why| follower.abandon(self.session, &why))?;
        let usual = std::mem::replace(&mut self.session.timeout, RENEW_TIMEOUT);
        let work = pin!(send_file(&upload, &masters, file));
        let uploaded = follower.upload(self.session, &runtime, work);
        self.session.timeout = usual;
        uploaded
    }

    /// Waits for the operation's end, and prints its result.
    fn finish(
        &mut self,
        mut follower: Follower,
        id: &ProcedureId,
        steps: Steps,
    ) -> Result<(), Failure> {
        let mut text = follower.finish(self.session)?;
        // The operation has succeeded, even if this cannot be read.
        if let Some(backup) = read_data(self.session, id, self.framework)
            .unwrap_or_default()
            .backup
        {
            let age = span(self.session.now().since(backup.taken_at));
            text.push_str(&format!(" The backup is {age} old."));
        }
        done(self.session, steps.consent, &text)
    }
}

/// Whole seconds, rounded up.
fn seconds(time: Duration) -> u64 {
    time.as_secs_f64().ceil() as u64
}
