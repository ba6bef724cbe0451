//! Checks that autoscaling reacts in time: it adds instances immediately, and removes them after
//! its delays.

use super::super::timeouts::not_late;
use crate::operator::model::Verdict;
use crate::site::generator::deployers::load::{DOWN_AFTER, SLEEP_AFTER};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{AppView, PathId, Version};

/// If two observed reports are further apart than this, the leader may have received another report
/// between them, so they do not count as consecutive.
const GAP_MAX: Duration = Duration::from_secs(3);

/// A report of request rates that the leader has accepted.
#[derive(Clone, Copy, Debug)]
pub struct Accepted {
    pub term: u64,
    pub sent_at: Duration,
    pub answered_at: Duration,
    /// How many instances the load needs.
    pub level: u32,
}

/// A period of low load: consecutive load reports that all allow the app to scale down in the same
/// way.
#[derive(Debug)]
struct Lull {
    /// What must be the same for all reports in the series: the term, the app's version, its
    /// instance count, and whether the load allows it to sleep (scale to zero).
    setting: (u64, Version, u32, bool),
    since: Duration,
    latest: Duration,
}

#[derive(Debug, Default)]
pub struct Reactions(BTreeMap<PathId, Lull>);

impl Reactions {
    /// Checks the reaction to a report. `view` is the app's state after the report. The app must
    /// have no deployment, and the leader must have reconciled its tasks.
    pub fn on_report(&mut self, view: &AppView, report: Accepted) -> Verdict {
        let app = &view.definition.app;
        let count = view.instances;
        let level = report.level;
        let earlier = self.0.remove(&app.id);
        if app.instances == 0 {
            return Ok(());
        }
        let Some(rules) = app.autoscale else {
            return Ok(());
        };
        let least = match rules.requests {
            Some(_) => level.min(rules.max),
            // Even an app that does not scale by request rate must wake up when a request arrives.
            None => level.min(1),
        };
        if count < least {
            let found = format!("{} stays at {count} instances, and needs {least}", app.id);
            return Err(("services.nothing-is-late", found));
        }
        let may_shrink = count > level.max(rules.min).max(1);
        let may_sleep = count == 1 && level == 0 && rules.min == 0;
        // Do not require a scale-down of an app that scales by CPU, because its CPU usage is
        // unknown while a task is not ready.
        if rules.cpu.is_some() || !(may_shrink || may_sleep) {
            return Ok(());
        }
        let setting = (report.term, view.definition.version, count, may_sleep);
        let since = match earlier {
            Some(lull) if lull.setting == setting && report.sent_at < lull.latest + GAP_MAX => {
                lull.since
            }
            _ => report.answered_at,
        };
        let lull = Lull {
            setting,
            since,
            latest: report.sent_at,
        };
        self.0.insert(app.id.clone(), lull);
        let wait = if may_sleep { SLEEP_AFTER } else { DOWN_AFTER };
        let what = || format!("{} keeps {count} instances", app.id);
        not_late(what, report.sent_at.saturating_sub(since), wait)
    }
}
