//! The actions that callers can request, and the verbs (permission levels) that allow them.

use crate::model::ResourceOperation;
use crate::resources::Resources;
use serde::{Deserialize, Serialize};
use strum::{EnumString, IntoStaticStr, VariantArray};

/// A permission level of a principal. `run` includes `deploy` and `set_secrets`. `deploy`,
/// `balance` and `operate` include `view`, which includes `metrics`.
///
/// Add new variants at the end, since records encode them by number.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    EnumString,
    IntoStaticStr,
    VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Verb {
    /// Read metrics.
    Metrics,
    /// Read state, definitions and sandboxes.
    View,
    /// Start and change apps, jobs, frameworks and their secrets.
    Run,
    /// Drain agents, kill tasks, tear down frameworks, and set quotas, weights and maintenance.
    Operate,
    /// Do everything, including managing hosts, principals and tokens.
    Admin,
    /// Start and change apps and jobs, and use secrets in them, but neither delete data nor change
    /// secrets.
    Deploy,
    /// Report as a load balancer.
    Balance,
    /// Set and delete secrets.
    SetSecrets,
}

/// What a request does. The actions before [`Action::ViewCluster`] take their names from Mesos'
/// ACLs. Rules store the name, so the variants can be reordered.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, EnumString, IntoStaticStr, VariantArray,
)]
#[strum(serialize_all = "snake_case")]
#[allow(missing_docs)]
pub enum Action {
    RegisterFrameworks,
    RunTasks,
    TeardownFrameworks,
    ReserveResources,
    UnreserveResources,
    CreateVolumes,
    DestroyVolumes,
    ResizeVolumes,
    GetQuotas,
    UpdateQuotas,
    ViewRoles,
    UpdateWeights,
    ViewFrameworks,
    ViewTasks,
    ViewExecutors,
    ViewContainers,
    AccessSandboxes,
    LaunchNestedContainersAsUser,
    LaunchNestedContainerSessionsAsUser,
    AttachContainersInput,
    AttachContainersOutput,
    KillNestedContainers,
    WaitNestedContainers,
    RemoveNestedContainers,
    LaunchStandaloneContainers,
    KillStandaloneContainers,
    WaitStandaloneContainers,
    RemoveStandaloneContainers,
    ViewStandaloneContainers,
    /// Reads metrics and statistics.
    GetEndpoints,
    AccessMesosLogs,
    ViewFlags,
    SetLogLevel,
    DrainAgents,
    DeactivateAgents,
    ReactivateAgents,
    MarkAgentsGone,
    PruneImages,
    GetMaintenanceSchedules,
    UpdateMaintenanceSchedules,
    StartMaintenances,
    StopMaintenances,
    GetMaintenanceStatuses,
    /// Reads cluster-wide information that belongs to no role, app or job: masters, agents and
    /// totals.
    ViewCluster,
    KillTasks,
    RescindOffers,
    /// Lets the master hold capacity, and preempt tasks, for a framework in a role.
    ClaimResources,
    ViewApps,
    UpdateApps,
    /// Deletes, replaces, detaches or copies the volumes or backups of an app, also by a change of
    /// its definition.
    ManageData,
    /// Sends a load balancer's report, which can delay kills and scale apps within their bounds.
    ReportTraffic,
    ViewJobs,
    UpdateJobs,
    RunJobs,
    /// Reads the names and versions of secrets. No action reads a value.
    ViewSecrets,
    UpdateSecrets,
    UseSecrets,
    /// Runs a replica of a replicated scheduler, which may be elected as its leader.
    LeadSchedulers,
    /// Manages everything else: masters, hosts, principals, tokens and the CA.
    Administer,
}

impl Verb {
    /// All verbs.
    pub const ALL: &[Verb] = <Verb as VariantArray>::VARIANTS;

    /// The verb's name, as it is written on the command line and in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl Action {
    /// All actions.
    pub const ALL: &[Action] = <Action as VariantArray>::VARIANTS;

    /// The name in ACLs and in the audit log.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// The action of an operation, and the resources that it concerns.
    #[must_use]
    pub const fn of_operation(operation: &ResourceOperation) -> (Action, &Resources) {
        use ResourceOperation as O;
        match operation {
            O::Reserve { resources, .. } => (Action::ReserveResources, resources),
            O::Unreserve { resources } => (Action::UnreserveResources, resources),
            O::Create { volumes } => (Action::CreateVolumes, volumes),
            O::Destroy { volumes } => (Action::DestroyVolumes, volumes),
            O::Grow { volume, .. } | O::Shrink { volume, .. } => (Action::ResizeVolumes, volume),
        }
    }

    /// Whether Mesos' ACLs have this action.
    #[must_use]
    pub fn is_of_mesos(self) -> bool {
        self < Action::ViewCluster
    }

    /// The verbs that allow this action, weakest first. `admin` allows every action.
    #[must_use]
    pub const fn verbs(self) -> &'static [Verb] {
        use Action as A;
        use Verb::{Admin, Balance, Deploy, Metrics, Operate, Run, SetSecrets, View};
        match self {
            A::GetEndpoints => &[Metrics, View, Balance, Deploy, Run, Operate],
            A::ViewCluster | A::ViewSecrets => &[View, SetSecrets, Balance, Deploy, Run, Operate],
            A::GetQuotas
            | A::ViewRoles
            | A::ViewFrameworks
            | A::ViewTasks
            | A::ViewExecutors
            | A::ViewContainers
            | A::AccessSandboxes
            | A::AttachContainersOutput
            | A::WaitNestedContainers
            | A::GetMaintenanceSchedules
            | A::GetMaintenanceStatuses
            | A::ViewApps
            | A::ViewJobs => &[View, Balance, Deploy, Run, Operate],
            A::ReportTraffic => &[Balance],
            A::UpdateSecrets => &[SetSecrets, Run],
            A::UpdateApps | A::UpdateJobs | A::UseSecrets => &[Deploy, Run],
            A::KillTasks | A::RunJobs => &[Deploy, Run, Operate],
            A::RegisterFrameworks
            | A::RunTasks
            | A::LaunchNestedContainersAsUser
            | A::LaunchNestedContainerSessionsAsUser
            | A::AttachContainersInput
            | A::RemoveNestedContainers
            | A::ManageData
            | A::LeadSchedulers => &[Run],
            A::ReserveResources
            | A::UnreserveResources
            | A::CreateVolumes
            | A::DestroyVolumes
            | A::ResizeVolumes
            | A::KillNestedContainers => &[Run, Operate],
            A::TeardownFrameworks
            | A::UpdateQuotas
            | A::UpdateWeights
            | A::DrainAgents
            | A::DeactivateAgents
            | A::ReactivateAgents
            | A::MarkAgentsGone
            | A::PruneImages
            | A::UpdateMaintenanceSchedules
            | A::StartMaintenances
            | A::StopMaintenances
            | A::ClaimResources
            | A::RescindOffers => &[Operate],
            A::LaunchStandaloneContainers
            | A::KillStandaloneContainers
            | A::WaitStandaloneContainers
            | A::RemoveStandaloneContainers
            | A::ViewStandaloneContainers
            | A::AccessMesosLogs
            | A::ViewFlags
            | A::SetLogLevel
            | A::Administer => &[Admin],
        }
    }

    /// Whether the action is read-only.
    #[must_use]
    pub fn is_read(self) -> bool {
        use Action as A;
        self.verbs().contains(&Verb::View)
            || matches!(
                self,
                A::WaitStandaloneContainers
                    | A::ViewStandaloneContainers
                    | A::AccessMesosLogs
                    | A::ViewFlags
            )
    }

    /// Whether the action reads cluster-wide information that belongs to no role, app or job.
    pub(super) const fn is_common(self) -> bool {
        use Action as A;
        matches!(
            self,
            A::GetEndpoints
                | A::ViewCluster
                | A::GetMaintenanceSchedules
                | A::GetMaintenanceStatuses
        )
    }

    /// Whether the action lets the caller act as the object's user.
    pub(super) const fn acts_as_user(self) -> bool {
        use Action as A;
        matches!(
            self,
            A::RunTasks
                | A::LaunchNestedContainersAsUser
                | A::LaunchNestedContainerSessionsAsUser
                | A::AttachContainersInput
        )
    }

    /// The field of `object` that a Mesos ACL for this action is matched against.
    pub(super) const fn subject_of<'a>(self, object: &super::Object<'a>) -> Option<&'a str> {
        use Action as A;
        match self {
            A::RegisterFrameworks
            | A::ReserveResources
            | A::CreateVolumes
            | A::ResizeVolumes
            | A::GetQuotas
            | A::UpdateQuotas
            | A::ViewRoles
            | A::UpdateWeights => object.role,
            A::TeardownFrameworks | A::UnreserveResources | A::DestroyVolumes => object.principal,
            A::GetEndpoints => object.path,
            _ => object.user,
        }
    }
}
