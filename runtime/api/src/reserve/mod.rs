//! Failover capacity: whether apps would still fit after the loss of a host or rack, and whether
//! their next rolling update would fit.
//!
//! A server takes an export of the cluster, runs [`Reserve::of`] without holding a lock, and stores
//! the result in the cluster. The check does not simulate time, so each note suggests a `tepui
//! rehearse` command that does.

mod trials;

use crate::faults::Fault;
use crate::faults::notes::{RESERVE_HOST, RESERVE_RACK, RESERVE_UNCHECKED, RESERVE_UPGRADE};
use crate::link;
use crate::model::{Cluster, Framework, FrameworkState};
use crate::query::start;
use crate::schedulers::Api;
use crate::text::counted;
use std::cmp::Reverse;
use std::sync::Arc;

/// The maximum length of a name in a note, in bytes.
const NAME_BYTES_MAX: usize = 80;

/// A cluster with more live tasks is not checked, because its export takes too long.
const TASKS_MAX: u64 = 250_000;

/// The app schedulers that currently have tasks.
pub fn schedulers(cluster: &Cluster) -> impl Iterator<Item = &Framework> {
    cluster.frameworks().values().filter(|one| {
        one.api == Some(Api::Marathon)
            && one.state != FrameworkState::Ended
            && cluster.tally(&one.id).live() > 0
    })
}

/// Whether the cluster is too large to export for a capacity check or a preview.
#[must_use]
pub fn is_too_large(cluster: &Cluster) -> bool {
    let frameworks = cluster.frameworks().keys();
    let live = frameworks.map(|id| u64::from(cluster.tally(id).live()));
    live.sum::<u64>() > TASKS_MAX
}

/// An app, and the name of its scheduler.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct AppName {
    id: Arc<str>,
    scheduler: Arc<str>,
}

/// A host or rack whose loss would leave instances unable to be scheduled.
#[derive(Clone, Debug)]
struct Loss {
    /// The host or rack, as an argument for `tepui rehearse --lose`: `HOST` or `rack=NAME`.
    name: String,
    /// How many instances of each app would not fit.
    apps: Vec<(AppName, usize)>,
}

/// The result of the latest check of spare capacity: whether the apps would still fit after the
/// loss of a host or a rack, and during their rolling updates.
#[derive(Clone, Debug, Default)]
pub struct Reserve {
    /// Whether the first check is still running.
    is_pending: bool,
    hosts: Vec<Loss>,
    racks: Vec<Loss>,
    upgrades: Vec<AppName>,
    unchecked_hosts: usize,
    unchecked_racks: usize,
    unchecked_apps: Vec<AppName>,
    /// Whether the check was skipped, because the cluster is too large or could not be exported.
    is_unchecked: bool,
}

impl Reserve {
    /// The value to show until the cluster's spare capacity has been checked for the first time.
    #[must_use]
    pub fn pending() -> Reserve {
        Reserve {
            is_pending: true,
            ..Reserve::default()
        }
    }

    /// Creates the result for a cluster whose spare capacity cannot be checked.
    #[must_use]
    pub fn unchecked() -> Reserve {
        Reserve {
            is_unchecked: true,
            ..Reserve::default()
        }
    }

    #[must_use]
    pub const fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Whether some hosts, racks or apps got no verdict.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        self.unchecked_hosts + self.unchecked_racks + self.unchecked_apps.len() > 0
    }

    /// A copy without the apps whose ids are not visible.
    pub(crate) fn filtered(&self, is_visible: &dyn Fn(&str) -> bool) -> Reserve {
        let mut own = self.clone();
        for losses in [&mut own.hosts, &mut own.racks] {
            losses.retain_mut(|loss| {
                loss.apps.retain(|(app, _)| is_visible(&app.id));
                !loss.apps.is_empty()
            });
        }
        own.upgrades.retain(|app| is_visible(&app.id));
        own.unchecked_apps.retain(|app| is_visible(&app.id));
        own
    }
}

/// Returns at most one note each for hosts, racks, rolling updates, and anything that was not
/// checked.
#[must_use]
pub fn notes(cluster: &Cluster) -> Vec<Fault> {
    let reserve = &cluster.reserve;
    let notes = [
        of_losses(RESERVE_HOST, "host", &reserve.hosts),
        of_losses(RESERVE_RACK, "rack", &reserve.racks),
        of_upgrades(&reserve.upgrades),
        of_unchecked(cluster),
    ];
    notes.into_iter().flatten().collect()
}

/// Builds the note for the host or rack whose loss would be worst. `thing` is `host` or `rack`.
fn of_losses(id: &str, thing: &str, losses: &[Loss]) -> Option<Fault> {
    let missing = |loss: &Loss| loss.apps.iter().map(|(_, count)| count).sum::<usize>();
    let worst = (losses.iter()).max_by_key(|loss| (missing(loss), Reverse(&loss.name)))?;
    let (app, _) = (worst.apps.iter()).max_by_key(|(app, count)| (count, Reverse(app)))?;
    let (name, filter) = match worst.name.split_once('=') {
        Some((key, value)) => (value, link::pair("attribute", key, value)),
        None => (&*worst.name, format!("agent:{}", worst.name)),
    };
    let text = format!(
        "Losing {thing} {}{} would leave {} of {}{} without capacity",
        start(name, NAME_BYTES_MAX),
        more(losses.len(), thing, [" (the worst of ", ")"]),
        counted(missing(worst), "instance"),
        start(&app.id, NAME_BYTES_MAX),
        more(worst.apps.len(), "app", [" and others (", ")"]),
    );
    Some(Fault {
        count: losses.len(),
        page: link::list("agents", filter),
        command: rehearsal(format!("--lose={}", worst.name), app),
        ..Fault::warning(id, &text, &["agents"])
    })
}

fn of_upgrades(apps: &[AppName]) -> Option<Fault> {
    let app = apps.first()?;
    let text = format!(
        "The next rolling update of {}{} would lack the capacity for a new instance beside the \
         old ones",
        start(&app.id, NAME_BYTES_MAX),
        more(apps.len(), "app", [" and others (", ")"]),
    );
    let note = Fault::warning(RESERVE_UPGRADE, &text, &["apps"]);
    Some(Fault {
        count: apps.len(),
        command: rehearsal(format!("--restart={}", app.id), app),
        ..note.about(Api::Marathon, &app.scheduler, &app.id)
    })
}

fn of_unchecked(cluster: &Cluster) -> Option<Fault> {
    let reserve = &cluster.reserve;
    let unread = schedulers(cluster).filter(|one| {
        // Count only connected schedulers, because a disconnected one is already reported as a
        // separate problem.
        one.state == FrameworkState::Connected && (reserve.is_pending || reserve.is_unchecked)
    });
    let parts = [
        (reserve.unchecked_hosts, "host"),
        (reserve.unchecked_racks, "rack"),
        (reserve.unchecked_apps.len(), "app"),
        (unread.count(), "scheduler"),
    ];
    let count = parts.iter().map(|(count, _)| count).sum();
    let named = parts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, thing)| match *thing {
            "scheduler" => format!("the apps of {}", counted(count, thing)),
            _ => counted(count, thing),
        });
    let text = format!(
        "Capacity for failover and rolling updates was not checked{} for {}",
        if reserve.is_pending { " yet" } else { "" },
        Vec::from_iter(named).join(", "),
    );
    (count > 0).then(|| Fault {
        count,
        command: vec!["rehearse".into(), "--lose-any=host".into()],
        ..Fault::warning(RESERVE_UNCHECKED, &text, &["apps"])
    })
}

/// Formats `count` with the noun `thing`, and puts the strings `before` and `after` around it.
/// Returns an empty string if `count` is 0 or 1.
fn more(count: usize, thing: &str, [before, after]: [&str; 2]) -> String {
    match count {
        ..=1 => String::new(),
        _ => format!("{before}{}{after}", counted(count, thing)),
    }
}

fn rehearsal(change: String, app: &AppName) -> Vec<String> {
    let mut words = vec!["rehearse".into(), change];
    let is_default = *app.scheduler == *Api::Marathon.name();
    words.extend((!is_default).then(|| format!("--framework={}", app.scheduler)));
    words
}

#[cfg(test)]
mod tests;
