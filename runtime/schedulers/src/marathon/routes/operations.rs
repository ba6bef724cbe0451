//! `/v2/operations`: the procedures that move, restore, import and convert volumes.
//! Marathon has no such path.

pub(super) mod agents;

use super::call::{Answer, Call, existing, json};
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::write;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Deserialize;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_api::schedulers::storage::SHORT_ID;
use tepui_core::access::Action;
use tepui_core::ids::AgentId;
use tepui_core::model::MOUNTS_MAX;
use tepui_core::procedure::{ProcedureId, Start, TIMEOUT_MAX};
use tepui_http::excerpt;
use tepui_services::{
    ConvertedVolume, Error as Rejected, PathId, ProcedureOrder, ProcedureRequest, RefusalReason,
    Reply, Request, RestoreSource, Services, VolumePlan, VolumeProcedure, VolumeWork,
};

/// The default of `waitSeconds`.
const WAIT: Duration = Duration::from_secs(300);
/// How long an agent may take to connect again after a restart or an election.
const RECONNECT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(250);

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

/// A named volume that a conversion creates.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewVolume {
    volume: String,
    path: Option<String>,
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
    fn start(&self, call: &Call) -> Result<Start, Error> {
        let id = match &self.id {
            None if call.is_dry_run()? => "dry-run",
            id => required(id.as_ref(), "/id")?,
        };
        let problem = "must have 1 to 64 lower-case letters, digits and hyphens";
        Ok(Start {
            id: ProcedureId::parse(id).ok_or_else(|| Error::invalid_at("/id", problem))?,
            author: call.caller.name().map(String::from),
            timeout: self
                .timeout_seconds
                .map_or(TIMEOUT_MAX, Duration::from_secs),
        })
    }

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

    fn new_volumes(&self) -> Result<Vec<ConvertedVolume>, Error> {
        let given = self.to.as_deref().unwrap_or_default();
        if !(1..=MOUNTS_MAX).contains(&given.len()) {
            return Err(Error::invalid_at(
                "/to",
                format!("must have 1 to {MOUNTS_MAX} volumes"),
            ));
        }
        let mut volumes = Vec::new();
        for one in given {
            let id = named_volume(&one.volume, "/to")?;
            let path = one.path.clone();
            volumes.push(ConvertedVolume { path, id });
        }
        Ok(volumes)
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
            call.require_named_volumes()?;
            return Ok(VolumeWork::Convert {
                from: owner,
                to: self.new_volumes()?,
                is_unsized: self.without_size,
            });
        }
        let from = match (&self.backup_id, self.upload) {
            _ if self.kind == "import" => RestoreSource::Import,
            (None, false) => RestoreSource::NewestBackup,
            (None, true) => RestoreSource::Upload,
            (Some(id), false) => RestoreSource::Backup(resolve_backup(call, id).await?),
            (Some(_), true) => {
                return Err(Error::invalid_at("/backupId", "cannot be used with upload"));
            }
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

/// Resolves a backup's id, or a start of it that has at least as many characters as tables show.
/// Requires the permission for the data of its app.
async fn resolve_backup(call: &Call, id: &str) -> Result<Arc<str>, Error> {
    let mut all = call.read(|services, _| services.backups()).await?;
    all.retain(|view| {
        let own = &view.backup.label.id;
        let is_meant = **own == *id || (id.len() >= SHORT_ID && own.starts_with(id));
        is_meant && view.deletion.is_none() && sees(&call.caller, &view.backup.app)
    });
    let id = excerpt(id);
    match &all[..] {
        [view] => {
            call.require(Action::ManageData, &view.backup.app)?;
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
    let order = ProcedureOrder {
        work: work?,
        start: body.start(call)?,
        wait: body.wait_seconds.map_or(WAIT, Duration::from_secs),
        force: call.query.flag("force", false)?,
        dry_run,
        keeps_set_id: call.caller.rights().is_admin(),
        agents: Vec::new(),
        missing: call.api.volumes.latest().missing().clone(),
    };
    let id = order.start.id.clone();
    if let Some(app) = order.work.app().filter(|_| !dry_run) {
        let kind = order.work.kind().name();
        (call.caller).specify(&format!(
            "operation {id}: {kind} a volume of {}",
            app.shown()
        ));
    }
    // A repeated start needs no plan.
    let reply = if !dry_run && read(call, &id).await?.is_some() {
        ask(call, ProcedureRequest::Start(Arc::new(order))).await?
    } else {
        submit(call, order).await?
    };
    if let Reply::Plan(plan) = reply {
        let plan = with_changed_secrets(call, plan).await?;
        return Ok(json(write::operation::plan(&plan)));
    }
    Ok((StatusCode::CREATED, show(call, id.as_str()).await?).into_response())
}

async fn with_changed_secrets(
    call: &Call,
    mut plan: Arc<VolumePlan>,
) -> Result<Arc<VolumePlan>, Error> {
    if plan.backup.is_none() {
        return Ok(plan);
    }
    let master = call.api.instance.status().master.unwrap_or_default();
    let listed = crate::secrets::list(&master, None).await.map_err(|why| {
        let message = format!("The secrets cannot be listed: {why}. Try again.");
        Error::new(StatusCode::SERVICE_UNAVAILABLE, message)
    })?;
    let set_at = listed
        .secrets
        .into_iter()
        .map(|one| (one.name, one.changed))
        .collect();
    call.read(move |all, _| {
        let warning = all.warning_about_secrets(&plan, &set_at);
        Arc::make_mut(&mut plan).warnings.extend(warning);
        plan
    })
    .await
}

/// Completes the order with what the masters report about agents, and passes it to the scheduler.
async fn submit(call: &Call, mut order: ProcedureOrder) -> Result<Reply, Error> {
    let work = order.work.clone();
    let wanted = call.read(move |all, _| all.agents_to_plan(&work)).await?;
    let status = call.api.instance.status();
    let began = Instant::now();
    loop {
        let master = status.master.as_deref();
        let reports = agents::read(master, &wanted, order.work.chooses_agent()).await?;
        order.agents = reports.agents;
        let request = Request::Procedures(ProcedureRequest::Start(Arc::new(order.clone())));
        // The set of a named volume can change, so check it in the step that starts the procedure.
        let guard = call.guard().await?;
        let work = order.work.clone();
        let prepare = move |services: &Services, now| {
            if let Some(guard) = &guard {
                for affected in services.affected_by_procedure(&work, now) {
                    guard
                        .check(&affected)
                        .map_err(|why| Err(Rejected::Forbidden(why)))?;
                }
            }
            Ok(request)
        };
        match call.api.instance.ask_prepared(prepare).await? {
            Err(Rejected::Refused(RefusalReason::Unavailable, _))
                if reports.may_reconnect && began.elapsed() < RECONNECT =>
            {
                tokio::time::sleep(PAUSE).await;
            }
            answer => return Ok(answer?),
        }
    }
}

async fn ask(call: &Call, request: ProcedureRequest) -> Result<Reply, Error> {
    call.ask(Request::Procedures(request)).await
}

async fn read(call: &Call, id: &ProcedureId) -> Result<Option<VolumeProcedure>, Error> {
    let id = id.clone();
    call.read(move |all, now| all.procedure(now, &id)).await
}

fn is_visible(call: &Call, procedure: &VolumeProcedure) -> bool {
    let mut all = procedure.apps.iter().chain(&procedure.mounting);
    all.all(|app| sees(&call.caller, app))
}

async fn find(call: &Call, id: &str) -> Result<VolumeProcedure, Error> {
    if let Some(id) = ProcedureId::parse(id)
        && let Some(found) = read(call, &id).await?
        && is_visible(call, &found)
    {
        return Ok(found);
    }
    let message = format!("there is no operation {}", excerpt(id));
    Err(refused(RefusalReason::Missing, message))
}

pub async fn list(call: &Call) -> Answer {
    let mut all = call.read(Services::procedures).await?;
    all.retain(|procedure| is_visible(call, procedure));
    Ok(json(write::operation::list(&all)))
}

pub async fn show(call: &Call, id: &str) -> Answer {
    Ok(json(write::operation::one(&find(call, id).await?)))
}

/// `verb` is `cancel`, `renew` or `uploaded`. Each needs the same permissions as the start.
pub async fn control(call: &Call, id: &str, verb: &str) -> Answer {
    call.refuse_dry_run()?;
    let found = find(call, id).await?;
    let of_backup = found.backup.iter().map(|backup| &backup.app);
    for app in of_backup.chain(&found.apps) {
        call.require(Action::ManageData, app)?;
    }
    for app in &found.mounting {
        call.require(Action::UpdateApps, app)?;
    }
    let procedure = &found.view.procedure;
    let apps = procedure.subjects.join(", ");
    (call.caller).specify(&format!("operation {id} of {apps}: {verb}"));
    let request = match verb {
        "cancel" if call.query.flag("force", false)? => {
            ProcedureRequest::Abandon(procedure.id.clone())
        }
        "cancel" => ProcedureRequest::Cancel(procedure.id.clone()),
        "uploaded" => ProcedureRequest::Uploaded(procedure.id.clone()),
        _ => {
            // A line every few seconds would push other changes out of the audit log.
            call.caller.audit_only_refusals();
            ProcedureRequest::Renew(procedure.id.clone())
        }
    };
    ask(call, request).await?;
    show(call, id).await
}
