//! Describes the requests of operators for the timeline.

use crate::kind;
use tepui_core::access::Change;
use tepui_core::ids::MasterId;
use tepui_core::message::operator::Request;
use tepui_core_master::log::ChangeState;

/// Describes a request, for example `drain agent 1.1-S0`.
pub(super) fn request(request: &Request) -> String {
    let what = kind::names(request)
        .first()
        .map_or_else(String::new, |name| name.replace('-', " "));
    let about = match request {
        Request::UpdateQuota { configs, .. } => {
            let of = |config: &_| quota(config);
            configs.iter().map(of).collect::<Vec<_>>().join(", ")
        }
        Request::SetQuota { role, .. } | Request::RemoveQuota { role, .. } => role.clone(),
        Request::SetPreemptible { role, preemptible } => format!("{role}={preemptible}"),
        Request::UpdateWeights { weights } => {
            let of = weights
                .iter()
                .map(|entry| format!("{}={}", entry.role, entry.weight));
            of.collect::<Vec<_>>().join(", ")
        }
        Request::UpdateMaintenanceSchedule { windows } => {
            let machines = windows.iter().flat_map(|window| &window.machines);
            let names: Vec<&str> = machines.map(|machine| machine.hostname.as_str()).collect();
            format!("with {} machines {}", names.len(), names.join(", "))
        }
        Request::StartMaintenance { machines } | Request::StopMaintenance { machines } => {
            let names = machines.iter().map(|machine| machine.hostname.as_str());
            names.collect::<Vec<_>>().join(", ")
        }
        Request::MarkAgentGone { agent_id }
        | Request::DrainAgent { agent_id, .. }
        | Request::DeactivateAgent { agent_id }
        | Request::ReactivateAgent { agent_id } => agent_id.to_string(),
        Request::StartProcedure { start, .. } => start.id.to_string(),
        Request::CancelProcedure { id, .. } => id.to_string(),
        Request::RemoveScheduler { name, .. } => name.clone(),
        Request::ChangeAccess(changes) => changes.iter().map(access_change).collect(),
        Request::Teardown { framework_id }
        | Request::RescindOffers { framework_id, .. }
        | Request::ForgetFilters { framework_id, .. } => framework_id.to_string(),
        Request::KillTask {
            framework_id,
            task_id,
            ..
        } => format!("{task_id} of {framework_id}"),
        Request::Operate {
            agent_id,
            operation,
        } => {
            let names = kind::names(operation);
            let operation = names.first().map_or("", String::as_str);
            format!("{} on {agent_id}", operation.replace('-', " "))
        }
    };
    format!("{what} {about}").trim_end().to_owned()
}

fn quota(config: &tepui_core::message::operator::QuotaConfig) -> String {
    let amounts = |list: &[tepui_core::message::operator::Amount]| {
        let of = list
            .iter()
            .map(|amount| format!("{}:{}", amount.name, amount.value));
        of.collect::<Vec<_>>().join(";")
    };
    match (config.guarantees.as_slice(), config.limits.as_slice()) {
        ([], []) => format!("none for {}", config.role),
        (guarantees, limits) => format!(
            "of {}: guaranteed {}, at most {}",
            config.role,
            or_nothing(amounts(guarantees)),
            or_nothing(amounts(limits))
        ),
    }
}

fn or_nothing(text: String) -> String {
    if text.is_empty() {
        "-".to_owned()
    } else {
        text
    }
}

/// Describes the progress or the result of a change to the set of masters.
pub(super) fn change(state: &ChangeState) -> String {
    match state {
        ChangeState::Done => "done".to_owned(),
        ChangeState::Waiting(why) => why.to_string(),
        ChangeState::Refused(why) => format!("refused: {why}"),
        ChangeState::NotLeading { leader } => {
            let leader = leader.map_or("no master".to_owned(), |id: MasterId| id.to_string());
            format!("this master does not lead, {leader} does")
        }
    }
}

fn access_change(change: &Change) -> String {
    match change {
        Change::Join { id, .. } => format!("to join host {}", id.0),
        Change::Revoke { id, .. } => format!("to revoke host {}", id.0),
        Change::AddToken { id, .. } => format!("to create token {}", id.0),
        Change::DeleteToken { id } => format!("to delete token {}", id.0),
        other => format!("{other:?}"),
    }
}
