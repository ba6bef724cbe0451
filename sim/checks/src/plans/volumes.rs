//! Checks that a [`VolumeChange`] does what the plain request for the same order does. The other
//! invariants judge those requests, and so hold for the changes that the API sends.

use super::{Verdict, change_of, require};
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_apps::{
    AgentReport, BackupRequest, Change, Command, Error, Force, Intent, PathId, Presence,
    ProcedureControl, ProcedureRequest, Request, Services, UnusedResources, VolumeChange,
};
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_core::time::Now;

const SAME: &str = "plans.volume-changes-match-their-requests";

/// Reports every agent with a volume as present, because a plain attachment ignores their state.
fn present_agents(services: &Services) -> Vec<AgentReport> {
    let recorded = services.volumes().into_iter().filter_map(|one| one.agent);
    let found = services.strays().into_iter().map(|one| one.agent);
    let report = |agent| AgentReport {
        agent,
        name: String::new(),
        presence: Presence::InUse,
        state: String::new(),
        unused: UnusedResources {
            cpus: 0,
            mem: 0,
            disk: 0,
            gpus: 0,
        },
    };
    recorded.chain(found).map(report).collect()
}

/// The change for the same order as `request`, and whether it is forced.
fn change_for(services: &Services, request: &Request) -> Option<(VolumeChange, bool)> {
    let only = |id: &Arc<str>| BTreeSet::from([Arc::clone(id)]);
    let change = match request {
        Request::Wipe(key) => VolumeChange::Delete {
            owner: PathId::of_volume(key)?,
            volumes: only(key),
        },
        Request::SetAside(key) => VolumeChange::SetAside {
            owner: PathId::of_volume(key)?,
            volume: Arc::clone(key),
        },
        Request::Backups(BackupRequest::Make(id)) => VolumeChange::BackUp(id.clone()),
        Request::Backups(BackupRequest::Verify(id)) => VolumeChange::VerifyBackups(only(id)),
        Request::Backups(BackupRequest::Wipe(id)) => VolumeChange::DeleteBackups {
            owner: services.backup(id)?.owner.id().clone(),
            backups: only(id),
        },
        Request::Procedures(ProcedureRequest::Start(order)) if !order.dry_run => {
            return Some((VolumeChange::Start(Arc::clone(order)), order.force));
        }
        Request::Procedures(ProcedureRequest::Cancel(id)) => {
            VolumeChange::Control(id.clone(), ProcedureControl::Cancel)
        }
        Request::Procedures(ProcedureRequest::Abandon(id)) => {
            VolumeChange::Control(id.clone(), ProcedureControl::Abandon)
        }
        Request::Procedures(ProcedureRequest::Uploaded(id)) => {
            VolumeChange::Control(id.clone(), ProcedureControl::Uploaded)
        }
        _ => return None,
    };
    Some((change, false))
}

/// For a request that attaches volumes: the same without its key, and their recovery.
fn recovery_for(services: &Services, request: &Request) -> Option<(Request, VolumeChange)> {
    let attach @ Change::Attach { volumes, replace } = change_of(request)? else {
        return None;
    };
    let owner = PathId::of_volume(volumes.first()?)?;
    // A recovery would choose the volumes to replace itself.
    if replace.is_empty() && !services.agents_to_recover(&owner).is_empty() {
        return None;
    }
    let recovery = VolumeChange::TakeBack {
        owner,
        volumes: volumes.clone(),
        replace: replace.clone(),
        agents: present_agents(services),
    };
    Some((Request::apply(Intent::of(attach.clone(), true)), recovery))
}

/// Sends `request` to one copy of the leader, and its change to another.
pub(crate) fn check(leader: &Services, now: Now, request: &Request) -> Verdict {
    let (plain, change, force) = match change_for(leader, request) {
        Some((change, force)) => (request.clone(), change, force),
        None => match recovery_for(leader, request) {
            Some((plain, recovery)) => (plain, recovery, true),
            None => return Ok(()),
        },
    };
    let outcome = |request: Request| {
        let mut step = Step::default();
        let answer = leader.clone().on_request(now, request, &mut step);
        answer.map(|_| step.writes)
    };
    let intent = Intent {
        force: Force::from(force),
        ..Command::Volumes(change.clone()).into()
    };
    match (outcome(plain), outcome(Request::apply(intent))) {
        (Ok(expected), Ok(writes)) => require(expected == writes, SAME, || {
            format!(
                "{change:?} writes {:?}, not {:?}",
                writes.keys(),
                expected.keys()
            )
        }),
        // A change knows only the volumes that users can list.
        (Err(_), Err(_)) | (Ok(_), Err(Error::NoVolume(_))) => Ok(()),
        (expected, answer) => {
            let [expected, answer] = [expected, answer].map(Result::err);
            Err((
                SAME,
                format!("{change:?} gets {answer:?}, not {expected:?}"),
            ))
        }
    }
}
