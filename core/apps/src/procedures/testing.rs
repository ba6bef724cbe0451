//! Decides when a restore is tested, and reports the results.
//!
//! The records of the ended tests are the only stored state. For each app or named volume, those
//! since the last passed test are kept.

use super::record::Record;
use super::{Procedures, Turn, View};
use crate::api::{
    AgentReport, BackupStatus, DataWarning, Error, ProcedureOrder, RefusalReason, VolumeWork,
};
use crate::definition::{BackupPolicy, PathId, Version};
use crate::keys::{self, PROCEDURE};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::procedure::{End, Kind, Outcome, ProcedureId, Start};
use tepui_core::time::{Now, Time, Wall, doubled};

/// The maximum number of scheduled tests at a time. Each top-level group has at most one.
const TESTS_MAX: usize = 8;
/// See [`ProcedureOrder::wait`]. The host may have to pull the image.
const WAIT: Duration = Duration::from_secs(900);
const TIMEOUT: Duration = Duration::from_secs(48 * 3600);
/// The pause after a failure. It doubles, up to the period of the tests.
const RETRY_FIRST: Duration = Duration::from_secs(60);
/// How many failures in a row are kept, which also bounds that doubling.
const FAILURES_MAX: usize = 9;
/// How many tests in a row must fail for a warning. A deployment can end one.
const FAILURES_FOR_WARNING: usize = 2;
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);
/// How many refusals in a row cause a warning.
const REFUSALS_FOR_WARNING: u32 = 6;

/// Why the test that is due has not started.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Refusal {
    since: Wall,
    count: u32,
    why: String,
    retry_at: Time,
}

/// The ended tests of one app or named volume.
#[derive(Default)]
struct History<'a> {
    passed: Option<&'a Record>,
    /// The later ones, the oldest first.
    failed: Vec<&'a Record>,
}

impl Record {
    fn tested(&self) -> Option<&PathId> {
        Some(self.pairs.first().filter(|_| self.is_test())?.owner.id())
    }

    fn ending(&self) -> &End {
        self.common.end.as_ref().expect("it has ended")
    }

    fn has_passed(&self) -> bool {
        self.ending().outcome == Outcome::Succeeded
    }

    /// Whether the tested backup lacks the first run of a step, unlike the newest one.
    fn was_premature(&self, now: Wall, view: View<'_>) -> bool {
        let Some((id, tested)) = self.tested().zip(self.backup()) else {
            return false;
        };
        let is_premature = |at: Wall| view.apps.was_prepared_after(id, at, now);
        !self.has_passed()
            && is_premature(tested.label.taken_at)
            && (view.volumes.newest_available(id))
                .is_some_and(|new| !is_premature(new.label.taken_at))
    }

    /// Whether a user has changed the commands or the app since this test.
    fn is_outdated(&self, policy: &BackupPolicy, view: View<'_>) -> bool {
        let check = policy.test.as_ref().map(|test| &test.command);
        let mut all = self.pairs.iter().filter_map(|pair| pair.scratch.as_ref());
        let has_other_command = all.any(|work| {
            work.check.as_ref() != check
                || (work.load.is_some() && work.load != policy.restore_command)
        });
        let has_changed = |(id, version): &(PathId, Version)| {
            (view.apps.catalog.app(id)).is_some_and(|one| one.last_config_change_at != *version)
        };
        has_other_command || (!self.has_passed() && self.versions.iter().any(has_changed))
    }
}

impl History<'_> {
    fn is_due(&self, policy: &BackupPolicy, now: Wall, view: View<'_>) -> bool {
        let Some(test) = &policy.test else {
            return false;
        };
        let (last, since, pause) = match (self.failed.last(), self.passed) {
            (Some(last), _) => {
                let pause = doubled(RETRY_FIRST, self.failed.len() as u32 - 1, test.every);
                (*last, last.ending().at, pause.min(test.every))
            }
            (None, Some(last)) => (last, last.common.started_at, test.every),
            (None, None) => return true,
        };
        // A clock that was set back must not suspend the tests.
        let elapsed = Duration::from_millis(now.0.abs_diff(since.0));
        elapsed >= pause || last.is_outdated(policy, view) || last.was_premature(now, view)
    }

    fn last_pass(&self) -> String {
        match self.passed {
            Some(last) => format!("The last one passed at {}.", Version(last.ending().at)),
            None => String::from("None has passed yet."),
        }
    }
}

fn policy_with_test<'a>(id: &PathId, view: View<'a>) -> Option<&'a BackupPolicy> {
    let policy = view.apps.catalog.app(id)?.app.backup.as_ref();
    policy.filter(|policy| policy.test.is_some())
}

impl Procedures {
    /// The history of each app and named volume that asks for tests.
    fn histories<'a>(&'a self, view: View<'a>) -> BTreeMap<&'a PathId, History<'a>> {
        let ids = view.apps.services.keys();
        let tested = ids.filter(|id| policy_with_test(id, view).is_some());
        let mut all = BTreeMap::from_iter(tested.map(|id| (id, History::default())));
        for record in &self.ended {
            match record.tested().and_then(|id| all.get_mut(id)) {
                Some(history) if record.has_passed() => history.passed = Some(record),
                Some(history) => history.failed.push(record),
                None => {}
            }
        }
        all
    }

    /// The next test to start. The one that has waited longest goes first.
    pub fn due_test(&self, now: Now, view: View<'_>) -> Option<PathId> {
        let running = self.running.iter().filter_map(|one| one.record.tested());
        let teams = BTreeSet::from_iter(running.map(PathId::team));
        if teams.len() >= TESTS_MAX || !view.apps.is_reconciled {
            return None;
        }
        let all = self.histories(view).into_iter();
        let due = all.filter(|(id, history)| {
            policy_with_test(id, view).is_some_and(|one| history.is_due(one, now.wall, view))
                && !teams.contains(&id.team())
                && (self.refusals.get(*id)).is_none_or(|one| one.retry_at <= now.mono)
                && view.volumes.newest_available(id).is_some_and(|backup| {
                    !view
                        .volumes
                        .awaits_steps(&backup.label.volume, now.wall, view.apps)
                })
        });
        let last_end = |history: &History<'_>| {
            let last = history.failed.last().copied().or(history.passed);
            last.map(|record| record.end_serial)
        };
        let first = due.min_by_key(|(_, history)| last_end(history));
        first.map(|(id, _)| id.clone())
    }

    /// Handles [`crate::ProcedureRequest::StartDueTest`].
    pub(super) fn start_due_test(&mut self, agents: Vec<AgentReport>, turn: &mut Turn<'_>) {
        let Some(app) = self.due_test(turn.now, turn.view()) else {
            return;
        };
        let order = ProcedureOrder {
            start: Start {
                id: ProcedureId::of(Kind::TestRestore, turn.host.random()),
                author: None,
                timeout: TIMEOUT,
            },
            work: VolumeWork::Test(app.clone()),
            wait: WAIT,
            force: false,
            dry_run: false,
            keeps_set_id: false,
            agents,
            missing: BTreeSet::new(),
        };
        let started = self.start(&order, turn);
        let view = turn.view();
        (self.refusals).retain(|id, _| policy_with_test(id, view).is_some());
        let Err(error) = started else { return };
        let earlier = self.refusals.get(&app);
        let is_passing = matches!(
            error,
            Error::Refused(RefusalReason::Conflict | RefusalReason::Deploying, _)
        );
        let refusal = Refusal {
            since: earlier.map_or(turn.now.wall, |one| one.since),
            count: (earlier.map_or(0, |one| one.count)).saturating_add((!is_passing).into()),
            why: error.to_string(),
            retry_at: turn.now.mono + REFUSAL_PAUSE,
        };
        self.refusals.insert(app, refusal);
    }

    /// Deletes the records of the earlier tests that `record`, which has just ended, outdates.
    pub(super) fn forget_earlier_tests(&mut self, record: &Record, turn: &mut Turn<'_>) {
        let Some(id) = record.tested() else { return };
        let earlier = self.ended.iter().filter(|one| one.tested() == Some(id));
        let failures = earlier.filter(|one| !one.has_passed()).count();
        let mut surplus = (failures + 1).saturating_sub(FAILURES_MAX);
        self.ended.retain(|one| {
            if one.tested() != Some(id) {
                return true;
            }
            if !record.has_passed() && (one.has_passed() || surplus == 0) {
                return true;
            }
            surplus = surplus.saturating_sub(1);
            turn.step.delete(keys::key(PROCEDURE, &one.common.id));
            false
        });
    }

    /// Whether the record of an ended procedure is needed, however old it is.
    pub(super) fn is_history(record: &Record, view: View<'_>) -> bool {
        (record.tested()).is_some_and(|id| policy_with_test(id, view).is_some())
    }

    fn test_problem(&self, id: &PathId, history: &History<'_>) -> Option<(Wall, String)> {
        let last_pass = history.last_pass();
        if let Some(refusal) = self.refusals.get(id)
            && refusal.count >= REFUSALS_FOR_WARNING
        {
            let why = refusal.why.trim_end_matches('.');
            let text = format!("Its restore test cannot start: {why}. {last_pass}");
            return Some((refusal.since, text));
        }
        let failed = &history.failed;
        let last = failed.last()?;
        let text = format!(
            "Its restore test has failed: {} {last_pass} `tepui backups test {}` tries again.",
            last.ending().text,
            id.shown()
        );
        Some((failed[0].ending().at, text))
    }

    /// For each app and named volume that asks for tests: a warning if they keep failing, or else a
    /// note with the time of the last pass.
    pub fn test_warnings(&self, view: View<'_>) -> Vec<DataWarning> {
        let mut warnings = Vec::new();
        for (id, history) in self.histories(view) {
            let is_refused = |one: &Refusal| one.count >= REFUSALS_FOR_WARNING;
            let is_lasting = history.failed.len() >= FAILURES_FOR_WARNING
                || self.refusals.get(id).is_some_and(is_refused);
            let problem = self.test_problem(id, &history).filter(|_| is_lasting);
            let pass = history.passed.map(|last| {
                let at = last.ending().at;
                (
                    at,
                    format!("Its last restore test passed at {}.", Version(at)),
                )
            });
            let is_note = problem.is_none();
            warnings.extend(problem.or(pass).map(|(since, text)| DataWarning {
                app: id.clone(),
                is_critical: false,
                is_about_backups: true,
                is_note,
                since,
                text,
            }));
        }
        warnings
    }

    /// Adds the results of the tests.
    pub fn add_test_results(&self, statuses: &mut [BackupStatus], view: View<'_>) {
        let histories = self.histories(view);
        for status in statuses {
            let Some(history) = histories.get(&status.app) else {
                continue;
            };
            status.is_tested = true;
            status.test_passed_at = history.passed.map(|last| last.ending().at);
            let problem = self.test_problem(&status.app, history);
            status.warning = status.warning.take().or(problem.map(|(_, text)| text));
        }
    }
}
