//! Turns an [`Impact`] into findings, each with its remedy.

use super::{Impact, Lasts, LostData, Masters, Stop};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_apps::PathId;
use tepui_core::words::{by_number, counted, rounded_up, some_of};

/// What a [`Finding`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The masters lose their quorum.
    Leader,
    /// No load balancer is left.
    Balancer,
    /// An app stops, with its dependents and their domains.
    App,
    /// A volume is lost.
    Data,
    /// The only backups of volumes are lost.
    Backup,
}

/// One consequence of an outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What it is about.
    pub subject: Subject,
    /// Whether it makes the lost hosts a single point of failure: the leader or a domain is gone
    /// until a person acts, or the only copy of data is lost.
    pub is_severe: bool,
    /// What happens, in complete sentences.
    pub text: String,
    /// What would prevent it, in complete sentences.
    pub remedy: String,
}

impl Finding {
    /// Whether the leader or the last load balancer is lost.
    #[must_use]
    pub const fn is_fatal(&self) -> bool {
        matches!(self.subject, Subject::Leader | Subject::Balancer)
    }
}

impl Impact {
    /// The consequences, with the severe ones first.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let mut all = Vec::new();
        all.extend(self.masters.filter(|_| !self.has_leader()).map(of_masters));
        all.extend(self.stops.chunk_by(have_same_cause).map(of_stops));
        all.extend(self.data.iter().map(of_data));
        if !self.unprotected.is_empty() {
            let names = some_of(self.unprotected.iter().map(PathId::shown));
            all.push(Finding {
                subject: Subject::Backup,
                is_severe: false,
                text: format!("The only backups of {names} are lost. The data itself is safe."),
                remedy: format!("Keep backups outside the cluster, with {PLACE_COMMAND}."),
            });
        }
        all.sort_by_key(|finding| !finding.is_severe);
        all
    }

    /// The sentences for a preview, which already describes the apps that are directly affected.
    /// They name the domains and the other apps that depend on those.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let groups = self.stops.chunk_by(have_same_cause);
        let groups = groups.filter(|stops| stops.len() > 1 || !stops[0].domains.is_empty());
        groups
            .take(WARNINGS_MAX)
            .map(|stops| of_stops(stops).text)
            .collect()
    }
}

/// A preview has at most this many warnings. The longest stops come first.
const WARNINGS_MAX: usize = 10;

const PLACE_COMMAND: &str = "`tepui backups enable`";

impl Stop {
    /// A sentence such as "/web and shop.example depend on /db.", or `None` without `dependents`.
    #[must_use]
    pub fn dependents_in_words(id: &str, dependents: &[Stop]) -> Option<String> {
        if dependents.is_empty() {
            return None;
        }
        let apps = dependents.iter().map(|stop| &stop.app);
        let names = Vec::from_iter(apps.chain(dependents.iter().flat_map(|stop| &stop.domains)));
        let depend = by_number(&names.len(), "depends", "depend");
        Some(format!("{} {depend} on {id}.", some_of(names)))
    }

    /// Describes the result of [`Capacity::orphaned`](crate::Capacity::orphaned). It is severe if
    /// a domain stops answering.
    #[must_use]
    pub fn of_orphans(stops: &[Stop]) -> Option<Finding> {
        let causes = some_of(BTreeSet::from_iter(stops.iter().map(cause)));
        let depend = Stop::dependents_in_words(&causes, stops)?;
        Some(Finding {
            subject: Subject::App,
            is_severe: stops.iter().any(|stop| !stop.domains.is_empty()),
            text: format!("The change stops {causes}, but {depend}"),
            remedy: format!("Keep {causes}, or first remove the dependencies on it."),
        })
    }
}

/// The app whose lack of instances causes a stop.
fn cause(stop: &Stop) -> &str {
    stop.depends_on.as_ref().unwrap_or(&stop.app)
}

fn have_same_cause(left: &Stop, right: &Stop) -> bool {
    left.lasts == right.lasts && (left.lasts == Lasts::UntilBalancer || cause(left) == cause(right))
}

fn of_masters(masters: Masters) -> Finding {
    let (lack, remedy) = match masters {
        Masters { all: 1, .. } => (
            String::from("its only master is lost"),
            "Run masters on three hosts: see `tepui token create --join master`.",
        ),
        Masters { all, left } => (
            format!(
                "{left} of {} would answer, and {} must",
                counted(&all, "master"),
                masters.quorum()
            ),
            "Run three or five masters that all answer, with less than half of them in one place: \
             see `tepui masters`.",
        ),
    };
    Finding {
        subject: Subject::Leader,
        is_severe: true,
        text: format!(
            "The cluster has no leader: {lack}. Other tasks keep running, but none is started or \
             replaced."
        ),
        remedy: remedy.into(),
    }
}

/// Describes stops that have one cause.
fn of_stops(stops: &[Stop]) -> Finding {
    let (app, lasts) = (cause(&stops[0]), stops[0].lasts);
    let domains = Vec::from_iter(stops.iter().flat_map(|stop| &stop.domains));
    let length = match lasts {
        Lasts::UpTo(delay) if delay.is_zero() => String::from("until a new instance has started"),
        Lasts::UpTo(delay) => format!("for up to {} plus a new start", rounded_up(delay)),
        Lasts::Unknown => String::from("until a new instance fits, which is not certain"),
        Lasts::UntilCapacity => String::from("until there is capacity for a new instance"),
        Lasts::UntilRepair => String::from("until new instances can become ready"),
        Lasts::UntilLeader => String::from(
            "until the host returns, or a new leader has waited --agent_reregister_timeout for it",
        ),
        Lasts::UntilHost => String::from("until the host returns"),
        Lasts::UntilData => String::from("until the host returns or the data is restored"),
        Lasts::UntilBalancer => String::from("until a load balancer runs again"),
    };
    let remedy = match lasts {
        Lasts::UpTo(_) | Lasts::UntilLeader => format!(
            "Run instances of {app} in two places, for example with the constraint hostname:UNIQUE."
        ),
        Lasts::Unknown | Lasts::UntilCapacity => {
            format!("Add a host on which {app} fits, or run a second instance of it elsewhere.")
        }
        Lasts::UntilRepair => format!("See `tepui why {app}`."),
        Lasts::UntilHost => {
            format!("Let {app} run elsewhere: see its constraints and its unreachableStrategy.")
        }
        Lasts::UntilData => format!(
            "Only an app that replicates its own data avoids this. Otherwise, keep backups of \
             {app}, and practise `tepui volumes restore`."
        ),
        Lasts::UntilBalancer => String::from(
            "Run `tepui balancer add HOST` for a host in another place, and point DNS at both.",
        ),
    };
    let stop_answering = format!(
        "{} {} answering {length}",
        some_of(&domains),
        by_number(&domains.len(), "stops", "stop")
    );
    let mut text = if lasts == Lasts::UntilBalancer {
        format!("{stop_answering}: no other one is left.")
    } else if domains.is_empty() {
        format!("{app} has no instance {length}.")
    } else {
        format!("{stop_answering}: {app} has no instance left.")
    };
    let dependents = stops.iter().filter(|stop| stop.depends_on.is_some());
    let dependents = Vec::from_iter(dependents.map(|stop| &stop.app));
    if !dependents.is_empty() {
        let depend = by_number(&dependents.len(), "depends", "depend");
        text += &format!(" {} {depend} on it.", some_of(dependents));
    }
    Finding {
        subject: match lasts {
            Lasts::UntilBalancer => Subject::Balancer,
            _ => Subject::App,
        },
        is_severe: lasts.is_lasting() && !domains.is_empty(),
        text,
        remedy,
    }
}

fn of_data(data: &LostData) -> Finding {
    let owner = data.owner.shown();
    let whose = match data.has_siblings {
        true => format!("One instance of {owner}"),
        false if data.owner.is_named_volume() => format!("The volume {owner}"),
        false => owner.clone(),
    };
    let (text, remedy) = match &data.backup {
        Some(backup) => {
            let age = rounded_up(backup.age);
            let location = match &backup.host {
                Some(host) => format!("on {host}"),
                None => String::from("outside the cluster"),
            };
            (
                format!("{whose} loses the writes of the last {age}: its backup is {location}."),
                format!("To lose less, shorten `backup.every` of {owner}."),
            )
        }
        None => (
            match data.size_mib {
                Some(size) => {
                    format!("{whose} loses all its data, up to {size} MiB: no backup is left.")
                }
                None => format!("{whose} loses all its data: no backup is left."),
            },
            format!("Set `backup` for {owner}, and keep backups elsewhere, with {PLACE_COMMAND}."),
        ),
    };
    Finding {
        subject: Subject::Data,
        is_severe: data.backup.is_none() && !data.has_survivor,
        text,
        remedy,
    }
}
