//! What the loss of each host, rack and zone would do, and whether the next rolling update of each
//! app would fit.
//!
//! A server takes an export of the cluster, runs [`Reserve::of`] without holding a lock, and stores
//! the result in the cluster. The check does not simulate time, so each note suggests a `tepui
//! rehearse` command that does.

mod report;
mod trials;

pub use report::{FindingRow, LostDataRow, RiskRow, Risks, StopRow, risks};

use crate::link;
use crate::model::{Cluster, Framework, FrameworkState};
use crate::problems::Fault;
use crate::problems::notes::{RESERVE_HOST, RESERVE_RACK, RESERVE_UNCHECKED, RESERVE_UPGRADE};
use crate::query::start;
use crate::schedulers::Api;
use crate::text::counted;
use std::cmp::Reverse;
use std::sync::Arc;
use tepui_capacity::impact::{Impact, Unit, UnitKind};
use tepui_core::time::Wall;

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

/// What the loss of a host, a rack or a zone would do.
#[derive(Clone, Debug)]
struct Risk {
    unit: Unit,
    /// Whether the unit has all agents, so that no note could suggest anything.
    is_everything: bool,
    /// Whether it has agents, and none of them answers.
    is_down: bool,
    /// Whether there is no verdict on capacity.
    is_uncertain: bool,
    /// How many instances of each app would not fit.
    unplaced: Vec<(AppName, usize)>,
    impact: Impact,
}

/// The result of the latest check of spare capacity: whether the apps would still fit after the
/// loss of a host or a rack, and during their rolling updates.
#[derive(Clone, Debug, Default)]
pub struct Reserve {
    /// Whether the first check is still running.
    is_pending: bool,
    checked_at: Option<Wall>,
    /// The number of reachable agents.
    agents: usize,
    risks: Vec<Risk>,
    upgrades: Vec<AppName>,
    unchecked_apps: Vec<AppName>,
    /// Whether the check was skipped, because the cluster is too large or could not be exported.
    is_unchecked: bool,
    stalest_backup: Option<Wall>,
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

    /// The earliest of the times at which each volume with backups got its last one.
    #[must_use]
    pub const fn stalest_backup(&self) -> Option<Wall> {
        self.stalest_backup
    }

    /// Whether some hosts, racks or apps got no verdict.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        self.risks.iter().any(|risk| risk.is_uncertain) || !self.unchecked_apps.is_empty()
    }

    /// The risks of the units of one kind, except a unit that is the whole cluster.
    fn parts(&self, kind: UnitKind) -> impl Iterator<Item = &Risk> {
        let risks = self.risks.iter();
        risks.filter(move |risk| risk.unit.kind == kind && !risk.is_everything)
    }

    /// The losses after which instances would not fit.
    fn short(&self, kind: UnitKind) -> Vec<&Risk> {
        Vec::from_iter(self.parts(kind).filter(|risk| !risk.unplaced.is_empty()))
    }

    fn uncertain(&self, kind: UnitKind) -> usize {
        self.parts(kind).filter(|risk| risk.is_uncertain).count()
    }

    /// A copy without the apps whose ids are not visible.
    pub(crate) fn filtered(&self, is_visible: &dyn Fn(&str) -> bool) -> Reserve {
        let mut own = self.clone();
        for risk in &mut own.risks {
            risk.unplaced.retain(|(app, _)| is_visible(&app.id));
            risk.impact.retain(is_visible);
        }
        own.upgrades.retain(|app| is_visible(&app.id));
        own.unchecked_apps.retain(|app| is_visible(&app.id));
        own
    }
}

/// Returns at most one note each for single points of failure, for the capacity after the loss of a
/// host or a rack, for rolling updates, and for anything that was not checked.
#[must_use]
pub fn notes(cluster: &Cluster) -> Vec<Fault> {
    let reserve = &cluster.reserve;
    let notes = [
        report::note(reserve),
        of_losses(RESERVE_HOST, "host", &reserve.short(UnitKind::Host)),
        of_losses(RESERVE_RACK, "rack", &reserve.short(UnitKind::Rack)),
        of_upgrades(&reserve.upgrades),
        of_unchecked(cluster),
    ];
    notes.into_iter().flatten().collect()
}

/// Builds the note for the host or rack whose loss would be worst. `thing` is `host` or `rack`.
fn of_losses(id: &str, thing: &str, losses: &[&Risk]) -> Option<Fault> {
    let missing = |loss: &Risk| loss.unplaced.iter().map(|(_, count)| count).sum::<usize>();
    let worst = (losses.iter()).max_by_key(|loss| (missing(loss), Reverse(&loss.unit.name)))?;
    let (app, _) = (worst.unplaced.iter()).max_by_key(|(app, count)| (count, Reverse(app)))?;
    let Unit { name, selector, .. } = &worst.unit;
    let filter = match selector.split_once('=') {
        Some((key, value)) => link::pair("attribute", key, value),
        None => format!("agent:{name}"),
    };
    let text = format!(
        "Losing {thing} {}{} would leave {} of {}{} without capacity",
        start(name, NAME_BYTES_MAX),
        more(losses.len(), thing, [" (the worst of ", ")"]),
        counted(missing(worst), "instance"),
        start(&app.id, NAME_BYTES_MAX),
        more(worst.unplaced.len(), "app", [" and others (", ")"]),
    );
    Some(Fault {
        count: losses.len(),
        page: link::list("agents", filter),
        command: rehearsal(format!("--lose={selector}"), app),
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
        (reserve.uncertain(UnitKind::Host), "host"),
        (reserve.uncertain(UnitKind::Rack), "rack"),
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
