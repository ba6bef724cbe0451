//! Questions and orders about volumes, backups and their operations.

use super::serve;
use crate::marathon::error::Error;
use crate::marathon::routes::call::{Call, existing};
use crate::marathon::routes::named::volume_id;
use crate::marathon::routes::operations::{self, Schedule};
use crate::marathon::routes::rights::sees;
use crate::marathon::routes::volume_changes::Terms;
use crate::marathon::routes::{backups, volumes};
use crate::marathon::write;
use axum::http::StatusCode;
use axum::response::Response;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_api::change::{Change, words};
use tepui_api::schedulers::absolute;
use tepui_api::schedulers::operations::{ListOperations, OperationData, ShowOperationData};
use tepui_api::schedulers::protocol::{Order, Outcome, Plan, Question};
use tepui_api::schedulers::storage::{Backup, ListBackups, ListVolumes, Listed};
use tepui_api::time::Moment;
use tepui_api::view::OperationRow;
use tepui_apps::{
    Error as Rejected, PathId, ProcedureControl, Reply, RestoreSource, VolumeChange, VolumeEffect,
    VolumeWork,
};
use tepui_core::access::Action;
use tepui_core::ids::AgentId;
use tepui_http::excerpt;
use tepui_process::access::Caller;
use tepui_workload::InvalidBasis;

/// Answers the question with this name, if it belongs here.
pub async fn answer(call: &Call, name: &str) -> Result<Option<Response>, Error> {
    Ok(Some(match name {
        ListVolumes::NAME => serve(call, list_volumes).await?,
        ListBackups::NAME => serve(call, backups::listed).await?,
        ListOperations::NAME => serve(call, list_operations).await?,
        ShowOperationData::NAME => serve(call, show_operation_data).await?,
        _ => return Ok(None),
    }))
}

async fn list_volumes(call: &Call, question: ListVolumes) -> Result<Listed, Error> {
    let mut listed = volumes::listed(call).await?;
    if let Some(after) = question.after {
        volumes::cut_to_page(&mut listed, after);
    }
    Ok(listed)
}

async fn list_operations(
    call: &Call,
    question: ListOperations,
) -> Result<Vec<OperationRow>, Error> {
    let mut rows = operations::rows(call).await?;
    rows.retain(|row| question.id.as_ref().is_none_or(|id| *id == row.id));
    Ok(rows)
}

async fn show_operation_data(
    call: &Call,
    question: ShowOperationData,
) -> Result<OperationData, Error> {
    let found = operations::find(call, &question.id).await?;
    Ok(OperationData {
        backup: visible_backup(&call.caller, found.backup.as_deref()),
        upload: write::operation::upload(&found),
    })
}

/// A restore may read the backup of another app, which the viewers of the operation may not see.
fn visible_backup(caller: &Caller, backup: Option<&tepui_apps::Backup>) -> Option<Backup> {
    let backup = backup?;
    sees(caller, backup.owner.id()).then(|| backup.into())
}

pub async fn plan(call: &Call, order: Order) -> Result<Plan, Error> {
    let terms = Terms {
        force: order.force,
        dry_run: true,
        ..Terms::default()
    };
    let change = translate(call, &only_change(call, &order)?).await?;
    match call.submit_volumes(change, &terms).await? {
        Ok(Reply::Planned(plan)) => preview(call, &plan).await,
        Ok(_) => unreachable!("the answer to Request::Plan is Reply::Planned"),
        Err(why) => Err(refusal(why)),
    }
}

pub async fn apply(call: &Call, order: Order) -> Result<Outcome, Error> {
    let change = only_change(call, &order)?;
    let applied = |effects: &[VolumeEffect]| {
        let done = words::volumes::done(&change, effects, Moment::from(write::now().0));
        Ok(Outcome::Applied(Box::new(done)))
    };
    let basis = order.basis.as_deref().map(str::parse).transpose();
    let key = order.request_key(call.caller.name());
    let terms = Terms {
        force: order.force,
        dry_run: false,
        basis: basis.map_err(|why: InvalidBasis| Error::bad_request(why.to_string()))?,
        key: key.map_err(Rejected::Key)?,
    };
    // The first request may have removed what the change names, so look the key up first.
    if let Some(key) = terms.key.clone() {
        let receipt = call.read(move |all, _| all.receipt(&key).map(|found| found.is_some()));
        if receipt.await?? {
            return applied(&[]);
        }
    }
    let translated = translate(call, &change).await?;
    match call.submit_volumes(translated, &terms).await? {
        Ok(Reply::Applied(plan)) => applied(&Vec::from_iter(plan.volume_effects().cloned())),
        Ok(Reply::Repeated(_)) => applied(&[]),
        Ok(_) => unreachable!("the answer to Request::Apply is Reply::Applied or Reply::Repeated"),
        Err(Rejected::Stale(plan)) => {
            call.caller.audit_only_refusals();
            Ok(Outcome::Unconfirmed(preview(call, &plan).await?))
        }
        Err(why) => Err(refusal(why)),
    }
}

/// The order's change. An operation without an id gets one. If the same caller repeats the order
/// with the same key, the id is the same.
fn only_change(call: &Call, order: &Order) -> Result<Change, Error> {
    let [change] = &order.changes[..] else {
        let text = "A change of volumes cannot be combined with others. Send it separately.";
        return Err(Error::bad_request(text));
    };
    let mut change = change.clone();
    match &order.key {
        Some(key) => change.name_operation(&(call.caller.name(), key)),
        None => change.name_operation(&std::time::SystemTime::now()),
    }
    Ok(change)
}

async fn preview(call: &Call, plan: &tepui_apps::Plan) -> Result<Plan, Error> {
    Ok(Plan::Volumes(Box::new(words::volumes::Plan {
        basis: plan.basis.to_string(),
        effects: call.previewed_effects(plan).await?,
    })))
}

/// Leaves out the paths of a validation error, because they are those of Marathon's JSON.
fn refusal(why: Rejected) -> Error {
    let Rejected::Invalid(problems) = why else {
        return why.into();
    };
    let messages = Vec::from_iter(problems.iter().take(10).map(|one| &*one.message));
    Error::new(StatusCode::UNPROCESSABLE_ENTITY, messages.join(" "))
}

fn ids<'a>(all: impl IntoIterator<Item = &'a str>) -> BTreeSet<Arc<str>> {
    all.into_iter().map(Arc::from).collect()
}

/// The app or the named volume of a change, if the caller has the permission on it.
fn owner(call: &Call, change: &Change, action: Action) -> Result<PathId, Error> {
    let name = absolute(change.name());
    let id = match change.is_of_named_volume() {
        true => volume_id(&name)?,
        false => existing("App", &name)?,
    };
    call.require(action, &id)?;
    Ok(id)
}

async fn translate(call: &Call, change: &Change) -> Result<VolumeChange, Error> {
    let managed = || owner(call, change, Action::ManageData);
    Ok(match change {
        Change::TakeBack {
            volumes, replace, ..
        } => VolumeChange::TakeBack {
            owner: managed()?,
            volumes: ids(volumes.split(',')),
            replace: ids(replace.iter().map(String::as_str)),
            agents: Vec::new(),
        },
        Change::DeleteVolumes { volumes, .. } => VolumeChange::Delete {
            owner: managed()?,
            volumes: ids(volumes.split(',')),
        },
        Change::SetAside { volume, .. } => VolumeChange::SetAside {
            owner: managed()?,
            volume: volume.as_str().into(),
        },
        Change::BackUp { .. } => VolumeChange::BackUp(owner(call, change, Action::UpdateApps)?),
        Change::VerifyBackups { backups } => {
            let ids = ids(backups.iter().map(String::as_str));
            backups::owners(call, &ids).await?;
            VolumeChange::VerifyBackups(ids)
        }
        Change::DeleteBackups { backups, .. } => {
            let owner = managed()?;
            let backups = ids(backups.iter().map(String::as_str));
            backups::audit(call, &backups, &owner);
            VolumeChange::DeleteBackups { owner, backups }
        }
        Change::CancelOperation { operation, abandon } => {
            let control = match abandon {
                true => ProcedureControl::Abandon,
                false => ProcedureControl::Cancel,
            };
            operations::controlled(call, operation, control).await?
        }
        Change::ReportUpload {
            operation,
            finished,
        } => {
            let control = match finished {
                true => ProcedureControl::Uploaded,
                false => ProcedureControl::Renew,
            };
            operations::controlled(call, operation, control).await?
        }
        _ => {
            let work = work(call, change, managed()?).await?;
            let schedule = Schedule {
                id: change.operation_id().unwrap_or_default(),
                timeout_seconds: None,
                wait_seconds: wait_seconds(change),
            };
            VolumeChange::Start(Arc::new(operations::order(call, work, &schedule)?))
        }
    })
}

const fn wait_seconds(change: &Change) -> Option<u64> {
    match change {
        Change::MoveVolume { wait_seconds, .. }
        | Change::RestoreVolume { wait_seconds, .. }
        | Change::ImportVolume { wait_seconds, .. }
        | Change::ConvertVolume { wait_seconds, .. } => *wait_seconds,
        _ => None,
    }
}

/// What the operation of a change does with the data of `owner`.
async fn work(call: &Call, change: &Change, owner: PathId) -> Result<VolumeWork, Error> {
    let agent_id = |id: &String| AgentId::new(id).map_err(|_| Error::unknown("Agent", excerpt(id)));
    let restore = |from, volume: &Option<String>, agent: &Option<String>| {
        Ok(VolumeWork::Restore {
            app: owner.clone(),
            from,
            agent: agent.as_ref().map(agent_id).transpose()?,
            replace: volume.as_deref().map(|key| vec![key.into()]),
        })
    };
    match change {
        Change::MoveVolume {
            agent, named: true, ..
        } => Ok(VolumeWork::MoveNamed {
            volume: owner,
            to: agent_id(agent)?,
        }),
        Change::MoveVolume { volume, .. } if PathId::of_volume(volume).as_ref() != Some(&owner) => {
            Err(Error::unknown("Volume", excerpt(volume)))
        }
        Change::MoveVolume { volume, agent, .. } => Ok(VolumeWork::Move {
            volume: volume.as_str().into(),
            to: agent_id(agent)?,
        }),
        Change::RestoreVolume {
            volume,
            backup,
            file,
            agent,
            ..
        } => {
            let from = operations::source(call, backup.as_deref(), file.is_some()).await?;
            restore(from, volume, agent)
        }
        Change::ImportVolume { volume, agent, .. } => restore(RestoreSource::Import, volume, agent),
        Change::ConvertVolume {
            to, without_size, ..
        } => operations::conversion(call, owner, to, *without_size),
        Change::TestRestore { .. } => Ok(VolumeWork::Test(owner)),
        _ => unreachable!("this change starts no operation"),
    }
}

#[test]
fn an_operation_does_not_describe_the_backup_of_a_hidden_app() {
    use tepui_apps::{BackupContents, BackupLabel, BackupOrigin};
    use tepui_core::access::{Rights, Verb};
    use tepui_process::access::{How, Identity};
    let team = Caller::of(Identity {
        name: "shop".into(),
        how: How::Token,
        rights: Arc::new(Rights {
            may: vec![Verb::View],
            apps: vec!["/shop/%".into()],
            ..Rights::default()
        }),
        token: None,
    });
    for (app, is_visible) in [("/shop/db", true), ("/bank/db", false)] {
        let backup = tepui_apps::Backup {
            label: BackupLabel {
                id: "b-1".into(),
                volume: "v-1".into(),
                serial: 1,
                taken_at: tepui_core::time::Wall(0),
            },
            owner: PathId::parse(app).unwrap().into(),
            agent: Arc::new(tepui_workload::Agent {
                id: AgentId::new("a-1").unwrap(),
                hostname: "one".into(),
                port: 5051,
                attributes: Vec::new(),
                domain: None,
                is_remote: false,
            }),
            bytes: 1,
            origin: BackupOrigin::Manual,
            repository: None,
            contents: BackupContents::Files,
        };
        let shown = visible_backup(&team, Some(&backup));
        assert_eq!(shown.is_some(), is_visible, "{app}");
    }
}
