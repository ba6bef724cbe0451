//! The results of predictions.

use crate::networks::CONTAINERS_PER_HOST_MAX;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use tepui_core::ids::FrameworkId;
use tepui_core::resources::ConversionError;
use tepui_core::wire::DecodeError;
use tepui_export::Gap;
use thiserror::Error;

/// The result of a prediction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The change completes, or all apps get their instances back.
    Fits,
    /// These apps or jobs would have to wait. The list is not empty.
    DoesNotFit(Vec<Shortfall>),
    /// The prediction cannot decide whether the tasks fit. The value says why.
    CannotTell(Uncertainty),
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
}

/// Explains the uncertainty in complete sentences.
impl fmt::Display for Uncertainty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Uncertainty::Gap(gap) => gap.fmt(f),
            Uncertainty::Order(shortfalls) => {
                f.write_str("It depends on the order in which tasks are placed.")?;
                let Some(first) = shortfalls.first() else {
                    return Ok(());
                };
                write!(f, " In one order, {} waits. {}", first.name, first.why)
            }
            Uncertainty::TooManyApps(count) => write!(
                f,
                "{count} apps compete for scarce capacity, and not all their orders were tried."
            ),
            Uncertainty::TooLarge => f.write_str("The calculation would take too long."),
            Uncertainty::OpenDeployment(name) => {
                write!(f, "It depends on the open deployment of {}.", name.id)
            }
            Uncertainty::UnresponsiveHost(name, host) => write!(
                f,
                "An instance of {} is on {host}, which does not answer.",
                name.id
            ),
            Uncertainty::Disconnected(scheduler) => {
                write!(f, "The scheduler {scheduler} is not connected.")
            }
            Uncertainty::KeptVolumes(name) => write!(
                f,
                "{} does not fit unless the volumes of removed apps are deleted.",
                name.id
            ),
            Uncertainty::Failures(Name { id, .. }) => write!(
                f,
                "Instances of {id} are failing or not ready, so new ones may fail too: see \
                 `tepui why {id}`."
            ),
            Uncertainty::Rescued(name) => write!(
                f,
                "The masters were rescued, and the search for newer volumes of {name} is not over."
            ),
            Uncertainty::UnknownVolume(name) => write!(
                f,
                "An agent has a volume of {name} that is not listed yet. You may have to choose \
                 its data."
            ),
            Uncertainty::ChoiceOfVolume(name) => write!(
                f,
                "An instance of {name} waits for its volume, and may be the one that is kept."
            ),
            Uncertainty::RandomPort(name, port) => write!(
                f,
                "{name} needs port {port}, which another new task may get as its random port."
            ),
            Uncertainty::UnusedNetwork(name, network) => write!(
                f,
                "{name} needs the network {network}. No task uses it yet, so agents may lack it."
            ),
            Uncertainty::NotOnNetwork(name, host) => write!(
                f,
                "{name} may be placed on {host}, which is not on the cluster network: see `tepui \
                 network`."
            ),
            Uncertainty::NoAddress(name, host) => write!(
                f,
                "{host} may get more containers than the {CONTAINERS_PER_HOST_MAX} that a host can \
                 have on the cluster network. Further tasks of {name} would fail there."
            ),
            Uncertainty::HiddenLoad => f.write_str(
                "Work that is waiting, or that you are not allowed to see, would compete for \
                 scarce capacity.",
            ),
        }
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
    Refused(tepui_services::Error),
}
