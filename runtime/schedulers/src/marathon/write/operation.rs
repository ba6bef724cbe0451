//! Reports the procedures about volumes, and their plans.

use super::{Object, Timestamp, backup, object};
use crate::marathon::agent_jobs::filling_query;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::operations::Upload;
use tepui_apps::{PathId, PlanWarning, PlannedCopy, UPLOAD_LEASE, VolumePlan, VolumeProcedure};
use tepui_core::procedure::Kind;

pub fn one(procedure: &VolumeProcedure) -> Vec<u8> {
    object(|json| fields(json, procedure))
}

pub fn list(all: &[VolumeProcedure]) -> Vec<u8> {
    object(|json| json.objects("operations", all, fields))
}

fn fields(json: &mut Object<'_>, shown: &VolumeProcedure) {
    let procedure = &shown.view.procedure;
    json.put("id", procedure.id.as_str());
    json.put("kind", procedure.kind.name());
    json.put("subjects", &procedure.subjects);
    json.put("author", &procedure.author);
    json.put("startedAt", Timestamp(procedure.started_at));
    json.put("deadline", Timestamp(procedure.deadline));
    json.put("phase", procedure.phase.name());
    json.put("waitsFor", &shown.view.waits_for);
    json.put("canCancel", shown.view.can_cancel);
    json.put("isUnsettled", shown.is_unsettled);
    json.objects("notes", &procedure.notes, |json, note| {
        json.put("number", note.number);
        json.put("at", Timestamp(note.at));
        json.put("text", &note.text);
    });
    match &procedure.end {
        Some(end) => json.object("result", |json| {
            json.put("at", Timestamp(end.at));
            json.put("outcome", end.outcome.name());
            json.put("text", &end.text);
        }),
        None => json.null("result"),
    }
    json.put("agentId", shown.target.as_str());
    json.put("backupId", shown.backup.as_ref().map(|one| &*one.label.id));
    json.objects("volumes", &shown.volumes, |json, (new, replaced)| {
        json.put("id", &**new);
        json.put("replaces", replaced.as_deref());
    });
    match upload(shown) {
        Some(upload) => json.object("upload", |json| {
            json.put("host", &upload.host);
            json.put("agentPort", upload.agent_port);
            json.put("path", &upload.path);
            json.put("leaseSeconds", UPLOAD_LEASE.as_secs());
        }),
        None => json.null("upload"),
    }
}

/// Where the client must send its file now.
pub fn upload(shown: &VolumeProcedure) -> Option<Upload> {
    let spare = shown.upload.as_ref()?;
    let route = match shown.view.procedure.kind {
        Kind::Import => "import",
        _ => "archive",
    };
    let query = filling_query(spare, shown.is_unsized);
    Some(Upload {
        agent_id: shown.target.to_string(),
        host: spare.agent.hostname.clone(),
        agent_port: spare.agent.port,
        path: format!("/volumes/{route}?{query}"),
    })
}

pub fn plan(plan: &VolumePlan) -> Vec<u8> {
    object(|json| {
        json.put("agentId", plan.target.as_str());
        json.put("agentName", &plan.target_name);
        json.objects("volumes", &plan.copies, planned_copy);
        match &plan.backup {
            Some(one) => json.object("backup", |json| backup::backup(one).write(json)),
            None => json.null("backup"),
        }
        json.put("apps", Vec::from_iter(plan.apps.iter().map(PathId::as_str)));
        json.put("advice", &plan.advice);
        json.objects("warnings", &plan.warnings, warning);
    })
}

fn planned_copy(json: &mut Object<'_>, copy: &PlannedCopy) {
    let is_named = copy.app.is_named_volume();
    json.put("appId", (!is_named).then(|| copy.app.as_str()));
    json.put("volume", is_named.then(|| copy.app.shown()));
    match &copy.backup {
        Some(one) => json.object("backup", |json| backup::backup(one).write(json)),
        None => json.null("backup"),
    }
    json.put("hasInstance", copy.has_instance);
    let Some(replaced) = &copy.replaced else {
        return json.null("replaces");
    };
    json.object("replaces", |json| {
        json.put("id", &*replaced.key);
        json.put("agentId", replaced.agent.id.as_str());
        json.put("host", &replaced.agent.hostname);
        json.put("agentPort", replaced.agent.port);
        json.put("hasTask", replaced.has_task);
        json.put("absence", &replaced.absence);
        json.put("keepSeconds", replaced.kept_for.map(|time| time.as_secs()));
        json.put("reclaimsEarly", replaced.may_be_reclaimed);
    });
}

fn warning(json: &mut Object<'_>, warning: &PlanWarning) {
    let (kind, volume) = match warning {
        PlanWarning::SharesHost(key) => ("shares-host", key),
        PlanWarning::MayStayIdle(key) => ("may-stay-idle", key),
        PlanWarning::OtherSpare(key) => ("other-spare", key),
        PlanWarning::EarlierData(earlier) => {
            json.put("kind", "earlier-data");
            return json.object("backup", |json| backup::backup(earlier).write(json));
        }
        PlanWarning::ChangedSecrets(names) => {
            json.put("kind", "changed-secrets");
            return json.put("secrets", names);
        }
        PlanWarning::SeveralLost(count) => {
            json.put("kind", "several-lost");
            return json.put("count", count);
        }
    };
    json.put("kind", kind);
    json.put("volumeId", &**volume);
}
