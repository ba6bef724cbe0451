//! Finds the steps of a scenario that had no effect. If a fault never happened, the run proves
//! nothing about it, so the run does not pass.

use super::steps::StepState;
use super::{Judged, Run};
use crate::scenario::Trigger;
use crate::units::show_duration;

impl Run<'_> {
    /// The steps that had no effect, except for optional ones. Must not be called for runs that
    /// ended early.
    pub(super) fn omitted(&self) -> Vec<Judged> {
        let needed = self.steps.iter().filter(|state| !state.step.optional);
        let omitted = needed.filter_map(|state| {
            let list = state.list;
            let entry = state.entry;
            let action = state.step.action.name();
            Some(Judged {
                expectation: format!("{list}, entry {entry} ({action}) happens"),
                held: false,
                found: self.why_omitted(state)?,
                events: Vec::new(),
            })
        });
        omitted.collect()
    }

    fn why_omitted(&self, state: &StepState<'_>) -> Option<String> {
        if let Some(rule) = state.rule {
            let used = self.world.net.rules.was_used(rule);
            return (!used).then(|| "no message matched it".to_owned());
        }
        if let left @ 1.. = state.left_to_restart {
            return Some(format!(
                "{left} processes were not restarted before the healing"
            ));
        }
        let step = state.step;
        let done = state.done;
        let wanted = step.repeat.and_then(|repeat| repeat.times).unwrap_or(1);
        if done >= wanted {
            return None;
        }
        if done > 0 {
            return Some(format!("only {done} of {wanted} times before the healing"));
        }
        if let Some(at) = state.no_target_since {
            return Some(format!("never: from {at}s on, its target selected no node"));
        }
        Some(match &step.trigger {
            Trigger::When(condition) if state.waits => format!(
                "never: '{}' reached {} of {}{} before the healing",
                condition.occurrence,
                state.occurred,
                condition.count,
                if condition.of.is_some() {
                    " to these"
                } else {
                    ""
                },
            ),
            _ => {
                let healed = show_duration(self.plan.scenario.heals_at());
                format!("never: everything was healed before, at {healed} (liveness: after)")
            }
        })
    }
}
