//! Assertions that are checked while faults are active: the recovery deadlines of
//! `after_each_fault`, and the assertions about apps and jobs.

use super::goals::Goal;
use super::{Judged, Planned, Run};
use crate::observe::Witness;
use crate::replicated::Finding;
use crate::scenario::GOALS;
use crate::time::SimTime;
use crate::units::show_duration;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::words::counted;

/// The state of the recovery deadlines (bounds) in `expect.after_each_fault`.
#[derive(Debug, Default)]
pub(super) struct Bounds {
    last_fault: Option<SimTime>,
    /// The number of distinct times at which faults started.
    faults: u64,
    /// How many times each deadline was met, by its index in the scenario.
    held: BTreeMap<usize, u64>,
    /// The time and the message of each bound's first failure, by its index in the scenario.
    broken: BTreeMap<usize, (Duration, String)>,
}

impl Bounds {
    fn describe_held(&self, times: u64) -> String {
        let held = format!("held after {}", counted(&times, "fault"));
        match self.faults - times {
            0 => held,
            left => format!("{held}; not checked for {left}, because the next one came sooner"),
        }
    }
}

impl Run<'_> {
    /// Schedules the checks for a fault that starts now.
    pub(super) fn plan_bounds(&mut self) {
        let now = self.world.now;
        if self.bounds.last_fault.replace(now) == Some(now) {
            return;
        }
        self.bounds.faults += 1;
        let bounds = self.plan.scenario.expect.after_each_fault.values();
        for (place, within) in bounds.enumerate() {
            self.plan(now + within.0, Planned::Bound(place, now));
        }
    }

    pub(super) fn check_bound(&mut self, place: usize, fault: SimTime) {
        // Skip this check if a later fault has restarted the deadline.
        if self.bounds.last_fault != Some(fault) {
            return;
        }
        let mut names = self.plan.scenario.expect.after_each_fault.keys();
        let name = names.nth(place).expect("the check was planned for it");
        let Some(missing) = self.shortfall(name) else {
            *self.bounds.held.entry(place).or_default() += 1;
            return;
        };
        let [now, fault] = [self.world.now, fault].map(|at| at.since(SimTime::ZERO));
        let after = show_duration(now - fault);
        let fault = show_duration(fault);
        let found = format!("{after} after the fault at {fault}: {missing}");
        self.bounds.broken.entry(place).or_insert((now, found));
    }

    /// Describes what is still missing for the goal or app `name`, if anything.
    fn shortfall(&mut self, name: &str) -> Option<String> {
        let Some(name) = GOALS.iter().find(|goal| **goal == name) else {
            let mut groups = self.world.groups.iter().enumerate();
            return groups.find_map(|(i, group)| group.users().shortfall(&self.world, i, name));
        };
        let mut goals = [Goal {
            name,
            within: None,
            reached: None,
            missing: String::new(),
            too_late: false,
        }];
        self.check_goals(&mut goals, self.world.now);
        let [goal] = goals;
        goal.reached.is_none().then_some(goal.missing)
    }

    /// Continues the run until all time limits in the scenario's `expect.after_each_fault` have
    /// passed for the last fault, so that they have all been checked.
    pub(super) fn await_bounds(&mut self) {
        let longest = self.plan.scenario.expect.after_each_fault.values().max();
        if let Some((fault, within)) = self.bounds.last_fault.zip(longest) {
            self.advance(fault + within.0 + super::SETTLE);
        }
    }

    /// The results of all assertions.
    pub(super) fn demands(&self) -> Vec<Judged> {
        let groups = self.world.groups.iter().enumerate();
        let of_users = groups.flat_map(|(i, group)| group.users().findings(&self.world, i));
        let bounds = self
            .plan
            .scenario
            .expect
            .after_each_fault
            .iter()
            .enumerate()
            .map(|(place, (name, within))| {
                let end = self.world.now.since(SimTime::ZERO);
                let (broken_at, found) = match self.bounds.broken.get(&place) {
                    Some((at, found)) => (Some(*at), found.clone()),
                    None => match self.bounds.held.get(&place) {
                        Some(times) => (None, self.bounds.describe_held(*times)),
                        None => (Some(end), "no fault happened so long before the end".into()),
                    },
                };
                Finding {
                    demand: format!("after_each_fault: {name} {}", show_duration(within.0)),
                    found,
                    broken_at,
                }
            });
        let judged = |finding: Finding| Judged {
            expectation: finding.demand,
            held: finding.broken_at.is_none(),
            events: Vec::from_iter(finding.broken_at.map(|at| Witness {
                at: SimTime::ZERO + at,
                text: "it is broken for the first time".into(),
            })),
            found: finding.found,
        };
        let of_steps = of_users.chain(self.procedure_findings());
        let all = of_steps.chain(bounds).chain(self.no_run_ended());
        all.map(judged).collect()
    }

    /// Reports a failure if no job run has finished, because a bound on failed runs would then
    /// prove nothing.
    fn no_run_ended(&self) -> Option<Finding> {
        let expect = &self.plan.scenario.expect;
        expect.at_most.get("job_runs_failed")?;
        let end = self.world.now.since(SimTime::ZERO);
        (self.count_of_users("job_runs") == 0).then(|| Finding {
            demand: "job_runs_failed is tested".into(),
            found: format!(
                "no run of a job ended within {}: set a later `liveness: {{ after: 1h }}`",
                show_duration(end)
            ),
            broken_at: Some(end),
        })
    }

    /// Sums the count `name` over the simulated users of apps and jobs.
    pub(super) fn count_of_users(&self, name: &str) -> u64 {
        let groups = self.world.groups.iter();
        groups.map(|group| group.users().count(name)).sum()
    }
}
