//! The results of predictions.

use crate::networks::CONTAINERS_PER_HOST_MAX;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use tepui_apps::{App, PathId};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::placement::PREEMPTION_GRACE_MAX;
use tepui_core::resources::{ConversionError, Role};
use tepui_core::wire::DecodeError;
use tepui_core::words::{counted, rounded_up};
use tepui_export::{Export, Framework, Gap, Task};
use thiserror::Error;

/// The result of a prediction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The change completes, or all apps get their instances back.
    Fits,
    /// Like `Fits`, but the master stops these tasks for it. The list is not empty. Which tasks it
    /// stops in the end can depend on the order of offers.
    FitsByPreempting(Vec<Preempted>),
    /// These apps or jobs would have to wait. The list is not empty.
    DoesNotFit(Vec<Shortfall>),
    /// The prediction cannot decide whether the tasks fit. The value says why.
    CannotTell(Uncertainty),
}

impl Verdict {
    /// Whether everything fits, with or without preemption.
    #[must_use]
    pub const fn fits(&self) -> bool {
        matches!(self, Verdict::Fits | Verdict::FitsByPreempting(_))
    }

    /// Whether only the order of placements is in doubt. A rehearsal settles that, so a doubt that
    /// it cannot settle must take the place of this one.
    pub(crate) const fn depends_on_order(&self) -> bool {
        use Uncertainty::{Order, TooManyApps};
        matches!(self, Verdict::CannotTell(Order(_) | TooManyApps(_)))
    }
}

/// A task that the master would stop, so that other work fits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preempted {
    /// The task's id.
    pub task_id: TaskId,
    /// The app, the job or the submission of the task, or else its framework.
    pub work: String,
    /// The task's role.
    pub role: Role,
    /// The agent on which the task runs.
    pub agent_id: AgentId,
    /// That agent's host name.
    pub host: String,
    /// How long the task may take to stop.
    pub grace: Duration,
}

impl Preempted {
    /// At most this many apps, jobs or frameworks are named in a sentence.
    const NAMED_MAX: usize = 3;

    /// Describes a task of `framework`.
    #[must_use]
    pub fn of(export: &Export, framework: &Framework, task: &Task) -> Preempted {
        let app = framework.apps().and_then(|_| PathId::of_task(&task.id));
        let work = match app {
            Some(id) => id.to_string(),
            None if framework.jobs().is_some() => {
                task.name.trim_start_matches("ChronosTask:").into()
            }
            None => framework.info.name.clone(),
        };
        let agent = export.agents.get(&task.agent_id);
        Preempted {
            task_id: task.id.clone(),
            work,
            role: task.role().cloned().unwrap_or_default(),
            agent_id: task.agent_id.clone(),
            host: agent.map_or_else(String::new, |agent| agent.info.hostname.clone()),
            grace: task.grace.min(PREEMPTION_GRACE_MAX),
        }
    }

    /// An uncertainty if one of these tasks may take longer to stop than the deployment of one of
    /// the `apps` may wait for a ready instance.
    pub fn outlasting<'a>(
        all: &[Preempted],
        apps: impl IntoIterator<Item = &'a App>,
    ) -> Option<Uncertainty> {
        let slowest = all.iter().max_by_key(|one| one.grace)?;
        let is_short = |deadline: Duration| deadline <= slowest.grace;
        let mut apps = apps.into_iter();
        let app = apps.find(|app| app.rollout.deadline.is_some_and(is_short))?;
        let work = slowest.work.clone();
        Some(Uncertainty::SlowVictim(
            app.id.to_string(),
            work,
            slowest.grace,
        ))
    }

    /// Names tasks for a sentence, as in `3 preemptible tasks (2 of spark on web-1, 1 of report on
    /// web-2)`.
    #[must_use]
    pub fn in_words(all: &[Preempted]) -> String {
        let mut by_work: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for one in all {
            by_work.entry(&one.work).or_default().push(&one.host);
        }
        let mut groups = Vec::from_iter(by_work);
        groups.sort_by_key(|(_, hosts)| core::cmp::Reverse(hosts.len()));
        let mut parts = Vec::new();
        let mut unnamed = all.len();
        for (work, mut hosts) in groups.into_iter().take(Self::NAMED_MAX) {
            let count = hosts.len();
            unnamed -= count;
            hosts.sort_unstable();
            hosts.dedup();
            let place = match hosts[..] {
                [host] => host.into(),
                _ => counted(&hosts.len(), "host"),
            };
            parts.push(format!("{count} of {work} on {place}"));
        }
        if unnamed > 0 {
            parts.push(format!("and {unnamed} more"));
        }
        let tasks = counted(&all.len(), "preemptible task");
        format!("{tasks} ({})", parts.join(", "))
    }
}

/// An app, a pod or a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The id of an app or pod, or the name of a job.
    pub id: String,
    /// The name of the framework that runs this app, pod, job or task.
    pub scheduler: String,
}

/// Shows the id, or a description for the tasks of another framework.
impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id.as_str() {
            "" => write!(f, "a task of {}", self.scheduler),
            id => f.write_str(id),
        }
    }
}

/// An app or a job that does not get all its instances.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortfall {
    /// The app or job.
    pub name: Name,
    /// The framework id of the scheduler that runs the app or job.
    pub framework_id: FrameworkId,
    /// How many instances the app or job should have.
    pub wanted: usize,
    /// How many of the wanted instances do not start.
    pub missing: usize,
    /// How many old instances are not replaced, and keep running.
    pub old: usize,
    /// The kind of problem that prevents the missing instances from starting.
    pub cause: Cause,
    /// The reason in whole sentences, as the scheduler gives it.
    pub why: String,
}

/// Why instances do not start. Adding capacity only fixes [`Cause::Room`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// No agent has enough free resources.
    Room,
    /// The instances need one particular host, or wait for an unresponsive one.
    Host,
    /// The instances could not become ready on any agent: a secret is missing, or their version
    /// keeps failing.
    Blocked,
    /// No agent is left on which this job can run.
    Job,
}

/// Why a prediction has no definite result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Uncertainty {
    /// The export lacks information that affects the result.
    Gap(Gap),
    /// The result depends on the order of placements: everything fits in some orders, but in
    /// another order these apps have to wait.
    Order(Vec<Shortfall>),
    /// All tasks fit in every placement order that was tried, but too many apps compete for scarce
    /// capacity to be certain. The value is the number of those apps.
    TooManyApps(usize),
    /// The result depends on when apps get their turn, or on capacity that a step frees.
    Dependencies,
    /// The computation budget was spent.
    TooLarge,
    /// The result depends on the outcome of this app's running deployment.
    OpenDeployment(Name),
    /// The app has an instance on this host, which is unresponsive.
    UnresponsiveHost(Name, String),
    /// The scheduler with this name is not connected.
    Disconnected(String),
    /// The app fits only if the volumes that removed apps have left behind are deleted.
    KeptVolumes(Name),
    /// Tasks that the export does not list would compete for scarce capacity.
    HiddenLoad,
    /// Some instances of the app fail, and others do not.
    Failures(Name),
    /// This other app keeps failing, and its next tasks may take the capacity first.
    Retries(Name),
    /// The result depends on whether this app is restarted while its dependency is down.
    Dependent(Name),
    /// The scheduler's state was restored by a rescue, and the scheduler is still searching the
    /// agents for newer volumes of the app.
    Rescued(Name),
    /// An agent has a volume of the app that its scheduler has not found yet.
    UnknownVolume(Name),
    /// The app needs this fixed port, which a new task of another app may get by chance.
    RandomPort(Name, u16),
    /// The app scales down during a rolling update while one of its instances waits for its volume.
    /// The result depends on whether the scheduler keeps that instance.
    ChoiceOfVolume(Name),
    /// The app needs this named network, in which no task runs yet.
    UnusedNetwork(Name, String),
    /// The app or job needs the cluster network, and may be placed on this host, which is not on
    /// it.
    NotOnNetwork(Name, String),
    /// The app or job may be placed on this host after its addresses on the cluster network have
    /// run out.
    NoAddress(Name, String),
    /// The tasks fit only into capacity that the master holds for this other work.
    Held(String),
    /// The master is about to preempt tasks for this other work.
    Claimed(String),
    /// This app changes too, and may itself be preempted.
    PreemptibleApp(Name),
    /// This domain needs an app that may lose its last instance to a preemption.
    PreemptedDomain(String, String),
    /// The every-agent app must preempt tasks on this host, which its scheduler may not know.
    UnseenHost(Name, String),
    /// The app's reservations may be able to grow by preemption.
    GrowingReservation(Name),
    /// The job fits only if agents lend it revocable resources.
    Revocable(Name),
    /// The app needs capacity of other work, but its claim pauses because it has kept crashing.
    ClaimPaused(Name),
    /// The result depends on the other tasks of a gang that loses a task. The value names its work.
    Gang(String),
    /// A procedure works on this app, named volume or host.
    Operation(String),
    /// The app or job mounts a named volume that the reader of the export may not see.
    HiddenVolume(Name),
    /// The named volume with this name has no agent yet, and the prediction cannot choose one.
    NoVolumeHost(String),
    /// The app changes from its own volumes to named ones, and needs what is reserved beside them.
    OwnVolumes(Name),
    /// This app's deadline may pass while a preempted task of this work uses this grace period.
    SlowVictim(String, String, Duration),
}

/// Explains the uncertainty in complete sentences.
fn order_text(shortfalls: &[Shortfall]) -> String {
    let text = "It depends on the order in which tasks are placed.";
    match shortfalls.first() {
        Some(one) => format!("{text} In one order, {} waits. {}", one.name, one.why),
        None => text.into(),
    }
}

fn slow_victim_text(app: &str, work: &str, grace: Duration) -> String {
    format!(
        "{app} fits only by stopping a task of {work}, which may take {}. Raise its \
         rollout.deadlineSeconds above that.",
        rounded_up(grace)
    )
}

fn failures_text(id: &str) -> String {
    format!(
        "Instances of {id} are failing or not ready, so new ones may fail too: see \
         `tepui why {id}`."
    )
}

fn retries_text(id: &str) -> String {
    format!(
        "{id} keeps failing, and its next attempt may take the capacity first: see `tepui \
         why {id}`."
    )
}

fn dependent_text(name: &Name) -> String {
    format!(
        "{name} may fail its health checks while its dependency is down. Its new \
         instances may not fit, or may take the capacity first."
    )
}

fn paused_claim_text(name: &Name) -> String {
    format!(
        "{name} has kept crashing, so it takes no capacity from other work for a while, \
         and may have to wait: see `tepui why {name}`."
    )
}

const DEPENDS_ON_STEPS: &str =
    "It depends on the order of its steps and dependencies. `tepui rehearse` simulates that.";

impl fmt::Display for Uncertainty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Uncertainty::Gap(gap) => gap.to_string(),
            Uncertainty::Order(shortfalls) => order_text(shortfalls),
            Uncertainty::TooManyApps(count) => format!(
                "It fits in each placement that was tried, but {count} apps allow too many others."
            ),
            Uncertainty::Dependencies => String::from(DEPENDS_ON_STEPS),
            Uncertainty::TooLarge => String::from("The calculation would take too long."),
            Uncertainty::OpenDeployment(name) => {
                format!("It depends on the open deployment of {}.", name.id)
            }
            Uncertainty::UnresponsiveHost(name, host) => format!(
                "An instance of {} is on {host}, which does not answer.",
                name.id
            ),
            Uncertainty::Disconnected(scheduler) => {
                format!("The scheduler {scheduler} is not connected.")
            }
            Uncertainty::KeptVolumes(name) => format!(
                "{} does not fit unless the volumes of removed apps are deleted.",
                name.id
            ),
            Uncertainty::Failures(Name { id, .. }) => failures_text(id),
            Uncertainty::Retries(Name { id, .. }) => retries_text(id),
            Uncertainty::Dependent(name) => dependent_text(name),
            Uncertainty::Rescued(name) => format!(
                "The masters were rescued, and the search for newer volumes of {name} is not over."
            ),
            Uncertainty::UnknownVolume(name) => format!(
                "An agent has a volume of {name} that is not listed yet. You may have to choose \
                 its data."
            ),
            Uncertainty::ChoiceOfVolume(name) => format!(
                "An instance of {name} waits for its volume, and may be the one that is kept."
            ),
            Uncertainty::RandomPort(name, port) => format!(
                "{name} needs port {port}, which another new task may get as its random port."
            ),
            Uncertainty::UnusedNetwork(name, network) => format!(
                "{name} needs the network {network}. No task uses it yet, so agents may lack it."
            ),
            Uncertainty::NotOnNetwork(name, host) => format!(
                "{name} may be placed on {host}, which is not on the cluster network: see `tepui \
                 network`."
            ),
            Uncertainty::NoAddress(name, host) => format!(
                "{host} may get more containers than the {CONTAINERS_PER_HOST_MAX} that a host can \
                 have on the cluster network. Further tasks of {name} would fail there."
            ),
            Uncertainty::Held(other) => format!(
                "It would wait for the capacity that the master holds for {other}, and fits only \
                 if that hold ends unused."
            ),
            Uncertainty::Claimed(other) => format!(
                "The master may be stopping tasks for {other}, which waits too. Ask again soon."
            ),
            Uncertainty::PreemptibleApp(name) => {
                format!("Instances of {name} may be preempted meanwhile.")
            }
            Uncertainty::PreemptedDomain(domain, app) => {
                format!("A preemption may stop the last instance of {app}, and with it {domain}.")
            }
            Uncertainty::UnseenHost(name, host) => format!(
                "{name} must preempt tasks on {host}, but its scheduler may have had no offer from \
                 there yet."
            ),
            Uncertainty::GrowingReservation(name) => format!(
                "{name} fits only if tasks beside its volumes are preempted. `tepui rehearse` \
                 simulates that."
            ),
            Uncertainty::Revocable(name) => format!(
                "{name} fits only into revocable resources, which depend on what other tasks \
                 leave idle."
            ),
            Uncertainty::ClaimPaused(name) => paused_claim_text(name),
            Uncertainty::Gang(work) => format!(
                "A gang of {work} would lose a task. If its other tasks end too, their capacity \
                 becomes free, and their role may have less to give up."
            ),
            Uncertainty::Operation(subject) => format!(
                "It depends on the operation that works on {subject}: see `tepui operations`."
            ),
            Uncertainty::HiddenVolume(name) => {
                format!("{name} mounts a named volume that you may not see.")
            }
            Uncertainty::OwnVolumes(name) => format!(
                "{name} may fit into what is reserved beside its own volumes. `tepui rehearse` \
                 simulates that."
            ),
            Uncertainty::SlowVictim(app, work, grace) => slow_victim_text(app, work, *grace),
            Uncertainty::NoVolumeHost(name) => format!("The volume {name} has no host yet."),
            Uncertainty::HiddenLoad => String::from(
                "Work that is waiting, or that you are not allowed to see, would compete for \
                 scarce capacity.",
            ),
        };
        f.write_str(&text)
    }
}

/// Why a prediction cannot be made.
#[derive(Clone, Debug, Error)]
pub enum Error {
    /// The entries of a scheduler are invalid.
    #[error("the state of a scheduler is damaged: {0}")]
    Entries(#[from] DecodeError),
    /// An agent's reservations and volumes exceed its resources.
    #[error("the resources of an agent are damaged: {0}")]
    Resources(#[from] ConversionError),
    /// The export has no such scheduler.
    #[error("the export has no scheduler of this kind with the id {0}")]
    NoScheduler(FrameworkId),
    /// The scheduler would refuse the change.
    #[error("the scheduler would refuse the change: {0}")]
    Refused(tepui_apps::Error),
}
