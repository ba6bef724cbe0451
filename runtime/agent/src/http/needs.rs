//! The permissions that each route and each operator API call requires in a secure cluster.

use super::PREFIX;
use super::answer::refused;
use axum::http::StatusCode;
use axum::http::request::Parts;
use tepui_core::access::{Action, Object};
use tepui_mesos::media::Refusal;
use tepui_mesos::v1::agent::call::Type;
use tepui_process::access::{Caller, Need};
use tepui_security::api::NUDGE;

/// This path and the following ones are the endpoints that the list `get_endpoints` in Mesos' ACLs
/// can restrict.
const METRICS: &str = "/metrics/snapshot";
const STATISTICS: &str = "/monitor/statistics";
pub(super) const CONTAINERS: &str = "/containers";
pub(super) const FILES: &str = "/files/debug";

/// A route's path without its optional prefix and suffix.
pub(super) fn plain_path(head: &Parts) -> &str {
    let path = head.uri.path();
    let path = path.trim_prefix(PREFIX);
    path.trim_suffix(".json")
}

/// The permission that the gate requires for a route. Requests from authenticated executors bypass
/// the gate.
pub(super) fn of_route(head: &Parts) -> Option<Need> {
    Some(match plain_path(head) {
        "/health" | "/version" => Need::Public,
        "/api/v1" | "/api/v1/operator" => Need::Named,
        NUDGE => Need::Master,
        "/state" => Need::Whole(Action::ViewCluster),
        "/flags" => Need::Whole(Action::ViewFlags),
        "/metrics" | "/stats" | METRICS => Need::Endpoint(METRICS),
        STATISTICS => Need::Endpoint(STATISTICS),
        CONTAINERS | super::volumes::LIST => Need::Partly(Action::ViewContainers),
        "/files/browse" | "/files/read" | "/files/download" | FILES | "/sandboxes" => {
            Need::Partly(Action::AccessSandboxes)
        }
        super::volumes::PATH | super::volumes::IMPORT | super::volumes::exchange::PATH => {
            Need::Partly(Action::ManageData)
        }
        _ => return super::volumes::backups::need(head).or_else(|| super::images::need(head)),
    })
}

/// The permission that a call requires before its handler runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallNeed {
    /// Any authenticated caller.
    Named,
    /// Permission for this action on the whole cluster.
    Whole(Action),
    /// The permission `get_endpoints` for this endpoint path.
    Endpoint(&'static str),
    /// Permission for this action on at least one object. The handler then filters its response, or
    /// checks the sandbox of the requested file.
    Partly(Action),
    /// Permission for an action on the call's container: the first action if the container belongs
    /// to an executor, and the second if it is standalone.
    Container(Action, Action),
}

/// The permission that a call of this type requires. The match has no wildcard arm, so that every
/// new call must be given a permission.
pub(super) const fn of_call(kind: Type) -> CallNeed {
    use Action as A;
    use CallNeed::{Container, Endpoint, Named, Partly, Whole};
    match kind {
        Type::Unknown | Type::GetHealth | Type::GetVersion => Named,
        Type::GetAgent | Type::GetResourceProviders | Type::GetLoggingLevel => {
            Whole(A::ViewCluster)
        }
        Type::GetFlags => Whole(A::ViewFlags),
        Type::SetLoggingLevel => Whole(A::SetLogLevel),
        Type::PruneImages => Whole(A::PruneImages),
        Type::AddResourceProviderConfig
        | Type::UpdateResourceProviderConfig
        | Type::RemoveResourceProviderConfig
        | Type::MarkResourceProviderGone => Whole(A::Administer),
        Type::GetMetrics => Endpoint(METRICS),
        Type::ListFiles | Type::ReadFile => Partly(A::AccessSandboxes),
        Type::GetState | Type::GetFrameworks => Partly(A::ViewFrameworks),
        Type::GetExecutors => Partly(A::ViewExecutors),
        Type::GetTasks => Partly(A::ViewTasks),
        Type::GetContainers => Partly(A::ViewContainers),
        Type::GetOperations => Partly(A::ViewRoles),
        Type::LaunchNestedContainer | Type::LaunchContainer => Container(
            A::LaunchNestedContainersAsUser,
            A::LaunchStandaloneContainers,
        ),
        Type::LaunchNestedContainerSession => Container(
            A::LaunchNestedContainerSessionsAsUser,
            A::LaunchStandaloneContainers,
        ),
        Type::AttachContainerInput => {
            Container(A::AttachContainersInput, A::LaunchStandaloneContainers)
        }
        Type::AttachContainerOutput => {
            Container(A::AttachContainersOutput, A::ViewStandaloneContainers)
        }
        Type::WaitNestedContainer | Type::WaitContainer => {
            Container(A::WaitNestedContainers, A::WaitStandaloneContainers)
        }
        Type::KillNestedContainer | Type::KillContainer => {
            Container(A::KillNestedContainers, A::KillStandaloneContainers)
        }
        Type::RemoveNestedContainer | Type::RemoveContainer => {
            Container(A::RemoveNestedContainers, A::RemoveStandaloneContainers)
        }
    }
}

impl CallNeed {
    /// Checks the caller's permission.
    ///
    /// # Errors
    /// Returns 403 if the caller lacks it.
    pub(super) fn check(self, caller: &Caller) -> Result<(), Refusal> {
        let (action, object) = match self {
            // Permissions on a container are checked later, once its name has been parsed.
            CallNeed::Named | CallNeed::Container(..) => return Ok(()),
            CallNeed::Partly(action) if caller.rights().allows_some(action) => return Ok(()),
            CallNeed::Partly(action) | CallNeed::Whole(action) => (action, Object::CLUSTER),
            CallNeed::Endpoint(path) => (Action::GetEndpoints, Object::endpoint(path)),
        };
        caller.decide(action, &object).map_err(forbidden)
    }
}

pub(super) fn forbidden(why: impl std::fmt::Display) -> Refusal {
    let why = why.to_string();
    refused(StatusCode::FORBIDDEN, why)
}
