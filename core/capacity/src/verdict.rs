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
    /// Whether spare room on other hosts would not help, as for an instance with a volume.
    pub is_tied: bool,
    /// The reason in whole sentences, as the scheduler gives it.
    pub why: String,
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
            Doubt::HiddenLoad => {
                f.write_str("Tasks that you may not see would compete for little room.")
            }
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
