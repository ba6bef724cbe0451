//! `/v2/operations`: the procedures that move, restore, import and convert volumes.
//! Marathon has no such path.

pub(super) mod agents;

use super::call::{Answer, Call, existing, json};
use super::rights::sees;
use super::volume_changes::Terms;
use crate::marathon::error::Error;
use crate::marathon::write;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tepui_api::change::data::NewVolume;
use tepui_api::schedulers::storage::SHORT_ID;
use tepui_api::view::OperationRow;
use tepui_apps::{
    ConvertedVolume, Error as Rejected, PathId, ProcedureControl, ProcedureOrder, RefusalReason,
    Reply, RestoreSource, Services, VolumeChange, VolumeEffect, VolumeProcedure, VolumeWork,
};
use tepui_core::access::Action;
use tepui_core::ids::AgentId;
use tepui_core::model::MOUNTS_MAX;
use tepui_core::procedure::{ProcedureId, Start, TIMEOUT_MAX};
use tepui_http::excerpt;

/// The default of `waitSeconds`.
const WAIT: Duration = Duration::from_secs(300);

/// The body of `POST /v2/operations`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Body {
    id: Option<String>,
    kind: String,
    volume_id: Option<String>,
    app_id: Option<String>,
    /// The full name of a named volume.
    volume: Option<String>,
    agent_id: Option<String>,
    backup_id: Option<String>,
    #[serde(default)]
    upload: bool,
    replace: Option<Vec<String>>,
    to: Option<Vec<NewVolume>>,
    #[serde(default)]
    without_size: bool,
    timeout_seconds: Option<u64>,
    wait_seconds: Option<u64>,
}

/// The id and the time limits of a new operation.
pub struct Schedule<'a> {
    pub id: &'a str,
    pub timeout_seconds: Option<u64>,
    pub wait_seconds: Option<u64>,
}

fn named_volume(name: &str, path: &str) -> Result<PathId, Error> {
    let id = PathId::of_volume_name(name);
    id.ok_or_else(|| Error::invalid_at(path, "must be a volume's full name, such as /shop/data"))
}

fn refused(reason: RefusalReason, message: String) -> Error {
    Rejected::Refused(reason, message).into()
}

fn required<'a>(value: Option<&'a String>, path: &str) -> Result<&'a String, Error> {
    value.ok_or_else(|| Error::invalid_at(path, "is required"))
}

impl Body {
    /// Refuses an unknown kind, and the fields that the kind does not use.
    fn check_fields(&self) -> Result<(), Error> {
        let allowed: &[&str] = match &*self.kind {
            "move" => &["/volumeId", "/agentId"],
            "restore" => &["/appId", "/agentId", "/replace", "/backupId", "/upload"],
            "import" => &["/appId", "/agentId", "/replace"],
            "convert" => &["/appId", "/to", "/withoutSize"],
            "test-restore" => &["/appId"],
            _ => {
                return Err(Error::invalid_at(
                    "/kind",
                    "must be move, restore, test-restore, import or convert",
                ));
            }
        };
        let given = [
            ("/volumeId", self.volume_id.is_some()),
            ("/appId", self.app_id.is_some()),
            ("/agentId", self.agent_id.is_some()),
            ("/replace", self.replace.is_some()),
            ("/backupId", self.backup_id.is_some()),
            ("/upload", self.upload),
            ("/to", self.to.is_some()),
            ("/withoutSize", self.without_size),
        ];
        for (path, is_given) in given {
            if is_given && !allowed.contains(&path) {
                return Err(Error::invalid_at(
                    path,
                    format!("cannot be used with the kind {}", self.kind),
                ));
            }
        }
        if self.volume.is_some() && (self.volume_id.is_some() || self.app_id.is_some()) {
            return Err(Error::invalid_at(
                "/volume",
                "cannot be used with volumeId or appId",
            ));
        }
        Ok(())
    }

    /// The app or the named volume, if the caller may manage its data.
    fn owner(&self, call: &Call) -> Result<PathId, Error> {
        let id = match &self.volume {
            Some(name) => named_volume(name, "/volume")?,
            None => existing("App", required(self.app_id.as_ref(), "/appId")?)?,
        };
        call.require(Action::ManageData, &id)?;
        Ok(id)
    }

    /// Checks the caller's permissions first, so that no error reveals another team's data.
    async fn work(&self, call: &Call) -> Result<VolumeWork, Error> {
        self.check_fields()?;
        let agent = self.agent_id.as_deref().map(AgentId::new).transpose();
        let agent = agent.map_err(|why| Error::invalid_at("/agentId", why.to_string()))?;
        if self.kind == "move" {
            let to = agent.ok_or_else(|| Error::invalid_at("/agentId", "is required"))?;
            if self.volume.is_some() {
                let volume = self.owner(call)?;
                return Ok(VolumeWork::MoveNamed { volume, to });
            }
            let key = required(self.volume_id.as_ref(), "/volumeId")?;
            call.require_volume(key)?;
            let volume = key.as_str().into();
            return Ok(VolumeWork::Move { volume, to });
        }
        let owner = self.owner(call)?;
        if self.kind == "test-restore" {
            return Ok(VolumeWork::Test(owner));
        }
        if self.kind == "convert" {
            let to = self.to.as_deref().unwrap_or_default();
            return conversion(call, owner, to, self.without_size);
        }
        let from = match &*self.kind {
            "import" => RestoreSource::Import,
            _ => source(call, self.backup_id.as_deref(), self.upload).await?,
        };
        let keys = |all: &Vec<String>| all.iter().map(|key| key.as_str().into()).collect();
        Ok(VolumeWork::Restore {
            app: owner,
            from,
            agent,
            replace: self.replace.as_ref().map(keys),
        })
    }
}

pub fn conversion(
    call: &Call,
    from: PathId,
    new: &[NewVolume],
    is_unsized: bool,
) -> Result<VolumeWork, Error> {
    call.require_named_volumes()?;
    if !(1..=MOUNTS_MAX).contains(&new.len()) {
        let problem = format!("must have 1 to {MOUNTS_MAX} volumes");
        return Err(Error::invalid_at("/to", problem));
    }
    let mut to = Vec::new();
    for one in new {
        let id = named_volume(&one.volume, "/to")?;
        let path = one.path.clone();
        to.push(ConvertedVolume { path, id });
    }
    Ok(VolumeWork::Convert {
        from,
        to,
        is_unsized,
    })
}

/// Where the data of a restore comes from.
pub async fn source(
    call: &Call,
    backup: Option<&str>,
    is_uploaded: bool,
) -> Result<RestoreSource, Error> {
    match (backup, is_uploaded) {
        (None, false) => Ok(RestoreSource::NewestBackup),
        (None, true) => Ok(RestoreSource::Upload),
        (Some(id), false) => Ok(RestoreSource::Backup(resolve_backup(call, id).await?)),
        (Some(_), true) => Err(Error::invalid_at("/backupId", "cannot be used with upload")),
    }
}

/// Resolves a backup's id, or a start of it that has at least as many characters as tables show.
/// Requires the permission for the data of its app.
async fn resolve_backup(call: &Call, id: &str) -> Result<Arc<str>, Error> {
    let mut all = call.read(|services, _| services.backups()).await?;
    all.retain(|view| {
        let own = &view.backup.label.id;
        let is_meant = **own == *id || (id.len() >= SHORT_ID && own.starts_with(id));
        is_meant && view.deletion.is_none() && sees(&call.caller, view.backup.owner.id())
    });
    let id = excerpt(id);
    match &all[..] {
        [view] => {
            call.require(Action::ManageData, view.backup.owner.id())?;
            Ok(Arc::clone(&view.backup.label.id))
        }
        [] => {
            let message = format!("there is no backup {id}: `tepui volumes backups` lists them");
            Err(refused(RefusalReason::Missing, message))
        }
        _ => {
            let message = format!(
                "several backups start with {id}: `tepui volumes backups --json` has the full IDs"
            );
            Err(refused(RefusalReason::Ambiguous, message))
        }
    }
}

/// The caller's order to start `work`, without the reports about agents.
pub fn order(
    call: &Call,
    work: VolumeWork,
    schedule: &Schedule<'_>,
) -> Result<ProcedureOrder, Error> {
    let problem = "must have 1 to 64 lower-case letters, digits and hyphens";
    let id = ProcedureId::parse(schedule.id).ok_or_else(|| Error::invalid_at("/id", problem))?;
    if let Some(app) = work.app() {
        let kind = work.kind().name();
        let app = app.shown();
        (call.caller).specify(&format!("operation {id}: {kind} a volume of {app}"));
    }
    Ok(ProcedureOrder {
        start: Start {
            id,
            author: call.caller.name().map(String::from),
            timeout: (schedule.timeout_seconds).map_or(TIMEOUT_MAX, Duration::from_secs),
        },
        work,
        wait: schedule.wait_seconds.map_or(WAIT, Duration::from_secs),
        force: false,
        dry_run: false,
        keeps_set_id: call.caller.rights().is_admin(),
        agents: Vec::new(),
        missing: call.api.volumes.latest().missing().clone(),
    })
}

pub async fn start(call: &Call) -> Answer {
    let body = call.body(|json| Ok(Body::deserialize(json).map_err(|why| why.to_string())));
    let body = body
        .await?
        .map_err(|why| Error::invalid_at("/", excerpt(&why)))?;
    let dry_run = call.is_dry_run()?;
    let work = body.work(call).await;
    if dry_run {
        // A preview's line would look like that of a real change.
        call.caller.audit_only_refusals();
    }
    let work = work?;
    let schedule = Schedule {
        id: match &body.id {
            None if dry_run => "dry-run",
            id => required(id.as_ref(), "/id")?,
        },
        timeout_seconds: body.timeout_seconds,
        wait_seconds: body.wait_seconds,
    };
    let order = ProcedureOrder {
        // This route's dry run has a plan even if an operation has its id.
        dry_run,
        ..order(call, work, &schedule)?
    };
    let terms = Terms {
        force: call.query.flag("force", false)?,
        dry_run,
        ..Terms::default()
    };
    let change = VolumeChange::Start(Arc::new(order));
    let Reply::Planned(plan) = call.submit_volumes(change, &terms).await?? else {
        return Ok((StatusCode::CREATED, show(call, schedule.id).await?).into_response());
    };
    let effects = call.previewed_effects(&plan).await?;
    let Some(VolumeEffect::Start(plan)) = effects.first() else {
        unreachable!("a dry run plans a start");
    };
    Ok(json(write::operation::plan(plan)))
}

fn is_visible(call: &Call, procedure: &VolumeProcedure) -> bool {
    let mut all = procedure.apps.iter().chain(&procedure.mounting);
    all.all(|app| sees(&call.caller, app))
}

/// The operation with this id, if the caller may see it.
pub async fn find(call: &Call, id: &str) -> Result<VolumeProcedure, Error> {
    if let Some(id) = ProcedureId::parse(id)
        && let Some(found) = call.read(move |all, now| all.procedure(now, &id)).await?
        && is_visible(call, &found)
    {
        return Ok(found);
    }
    let message = format!("there is no operation {}", excerpt(id));
    Err(refused(RefusalReason::Missing, message))
}

async fn visible(call: &Call) -> Result<Vec<VolumeProcedure>, Error> {
    let mut all = call.read(Services::procedures).await?;
    all.retain(|procedure| is_visible(call, procedure));
    Ok(all)
}

/// The operations that the caller may see.
pub async fn rows(call: &Call) -> Result<Vec<OperationRow>, Error> {
    let row = |one: VolumeProcedure| OperationRow::of_hosts(one.view, Vec::new());
    Ok(visible(call).await?.into_iter().map(row).collect())
}

pub async fn list(call: &Call) -> Answer {
    Ok(json(write::operation::list(&visible(call).await?)))
}

pub async fn show(call: &Call, id: &str) -> Answer {
    Ok(json(write::operation::one(&find(call, id).await?)))
}

/// The change that controls an operation. It needs the same permissions as the start.
pub async fn controlled(
    call: &Call,
    id: &str,
    control: ProcedureControl,
) -> Result<VolumeChange, Error> {
    let found = find(call, id).await?;
    // The scheduler checks all permissions. This check writes the audit log's line.
    for app in &found.apps {
        call.require(Action::ManageData, app)?;
    }
    let procedure = found.view.procedure;
    let apps = procedure.subjects.join(", ");
    let audit = |verb| (call.caller).specify(&format!("operation {id} of {apps}: {verb}"));
    match control {
        ProcedureControl::Cancel | ProcedureControl::Abandon => audit("cancel"),
        ProcedureControl::Uploaded => audit("uploaded"),
        // A line every few seconds would push other changes out of the audit log.
        ProcedureControl::Renew => call.caller.audit_only_refusals(),
    }
    Ok(VolumeChange::Control(procedure.id, control))
}

/// `verb` is `cancel`, `renew` or `uploaded`.
pub async fn control(call: &Call, id: &str, verb: &str) -> Answer {
    call.refuse_dry_run()?;
    let control = match verb {
        "cancel" if call.query.flag("force", false)? => ProcedureControl::Abandon,
        "cancel" => ProcedureControl::Cancel,
        "uploaded" => ProcedureControl::Uploaded,
        _ => ProcedureControl::Renew,
    };
    let change = controlled(call, id, control).await?;
    call.change_volumes(change).await?;
    show(call, id).await
}
