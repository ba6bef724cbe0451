//! The answers.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use tepui_core::ids::FrameworkId;
use tepui_core::resources::ConversionError;
use tepui_core::wire::DecodeError;
use tepui_export::Gap;
use thiserror::Error;

/// The answer to a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The change completes, or all apps get their instances back.
    Fits,
    /// These apps or jobs wait. The list is not empty.
    DoesNotFit(Vec<Shortfall>),
    /// Both are possible.
    CannotTell(Doubt),
}

/// An app, a pod or a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// Its id, or the name of a job.
    pub id: String,
    /// The name of its framework.
    pub scheduler: String,
}

/// The id, or words for the tasks of another framework.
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
    /// Its scheduler.
    pub framework_id: FrameworkId,
    /// How many instances it should have.
    pub wanted: usize,
    /// How many of them do not start.
    pub missing: usize,
    /// How many old instances are not replaced, and keep running.
    pub old: usize,
    /// The kind of the reason.
    pub cause: Cause,
    /// The reason in whole sentences, as the scheduler gives it.
    pub why: String,
}

/// Why instances do not start. Only [`Cause::Room`] is cured by more room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// No agent has room.
    Room,
    /// They need one particular host, or wait for one that does not answer.
    Host,
    /// They would start or serve nowhere: a secret is missing, or their version keeps failing.
    Blocked,
    /// No agent is left on which this job can run.
    Job,
}

/// Why there is no verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The export lacks something that matters.
    Gap(Gap),
    /// It fits in some orders of placements. In another one, these apps wait.
    Order(Vec<Shortfall>),
    /// It fits in the orders that were tried, but this many apps compete for little room.
    TooManyApps(usize),
    /// The bound on the work was reached.
    TooLarge,
    /// It depends on the outcome of this app's open deployment.
    OpenDeployment(Name),
    /// The app has an instance on this host, which does not answer.
    SilentHost(Name, String),
    /// This scheduler is not connected.
    Disconnected(String),
    /// The app has no room unless volumes of removed apps are deleted.
    KeptVolumes(Name),
    /// Tasks that the export does not list would compete for little room.
    HiddenLoad,
    /// Some instances of the app fail, and others do not.
    Failures(Name),
    /// After a rescue, the scheduler still searches for newer volumes of the app.
    Rescued(Name),
    /// An agent has a volume of the app that its scheduler has not found yet.
    UnknownVolume(Name),
    /// The app needs this fixed port, which a new task of another app may get by chance.
    RandomPort(Name, u16),
    /// The app scales down during a rolling update, while an instance waits for its volume.
    ChoiceOfVolume(Name),
    /// The app needs this named network, in which no task runs yet.
    UnusedNetwork(Name, String),
}

/// In whole sentences.
impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Doubt::Gap(gap) => gap.fmt(f),
            Doubt::Order(shortfalls) => {
                f.write_str("It depends on the order in which tasks are placed.")?;
                let Some(first) = shortfalls.first() else {
                    return Ok(());
                };
                write!(f, " In one order, {} waits. {}", first.name, first.why)
            }
            Doubt::TooManyApps(count) => write!(
                f,
                "{count} apps compete for little room, and not all their orders were tried."
            ),
            Doubt::TooLarge => f.write_str("The calculation would take too long."),
            Doubt::OpenDeployment(name) => {
                write!(f, "It depends on the open deployment of {}.", name.id)
            }
            Doubt::SilentHost(name, host) => write!(
                f,
                "An instance of {} is on {host}, which does not answer.",
                name.id
            ),
            Doubt::Disconnected(scheduler) => {
                write!(f, "The scheduler {scheduler} is not connected.")
            }
            Doubt::KeptVolumes(name) => write!(
                f,
                "{} has no room unless the volumes of removed apps are deleted.",
                name.id
            ),
            Doubt::Failures(Name { id, .. }) => write!(
                f,
                "Instances of {id} fail or do not serve, so further ones may too: see `tepui why \
                 {id}`."
            ),
            Doubt::Rescued(name) => write!(
                f,
                "The masters were rescued, and the search for newer volumes of {name} is not over."
            ),
            Doubt::UnknownVolume(name) => write!(
                f,
                "An agent has a volume of {name} that is not listed yet. You may have to choose \
                 its data."
            ),
            Doubt::ChoiceOfVolume(name) => write!(
                f,
                "An instance of {name} waits for its volume, and may be the one that is kept."
            ),
            Doubt::RandomPort(name, port) => write!(
                f,
                "{name} needs port {port}, which another new task may get as its random port."
            ),
            Doubt::UnusedNetwork(name, network) => write!(
                f,
                "{name} needs the network {network}. No task uses it yet, so agents may lack it."
            ),
            Doubt::HiddenLoad => f.write_str(
                "Work that waits, or that you may not see, would compete for little room.",
            ),
        }
    }
}

/// Why a question cannot be asked.
#[derive(Clone, Debug, Error)]
pub enum Error {
    /// The entries of a scheduler are invalid.
    #[error("the state of a scheduler is damaged: {0}")]
    Entries(#[from] DecodeError),
    /// An agent keeps more than it has.
    #[error("the resources of an agent are damaged: {0}")]
    Resources(#[from] ConversionError),
    /// The export has no such scheduler.
    #[error("the export has no scheduler of this kind with the id {0}")]
    NoScheduler(FrameworkId),
    /// The scheduler would refuse the change.
    #[error("the scheduler would refuse the change: {0}")]
    Refused(tepui_services::Error),
}
