//! Prints the planner's result for `--drain`: which machines can be emptied.

use super::json::drained_line;
use super::{Emptied, MoveRequest, SHOWN_MAX, print};
use crate::cli::compact::soft_flag;
use crate::cli::outputs::quoted;
use crate::cli::session::{Answer, Done};
use crate::cli::steps;
use crate::cli::verdict::{Evidence, Verdict};
use crate::report::{Headline, Step};
use serde_json::json;
use tepui_plan::cluster::Daemons;
use tepui_plan::compact::{Soft, soften};
use tepui_plan::input::Platform;
use tepui_render::say;

impl MoveRequest<'_> {
    pub(super) fn show_drained(&self, emptied: &Emptied<'_>) -> Done {
        let mut headline = self.drained_headline(emptied, emptied.verdict());
        let drained = emptied.drained;
        let left = drained.machines.len() - drained.freed.machines;
        if drained.freed.machines > 0 && *drained.spare.start() < left {
            let what = "See how many can go if the others must survive the loss of any one host";
            let soft = self.arguments.soft().map(soft_flag).unwrap_or_default();
            let exempt = self.arguments.rearrange.flags();
            let flags = format!("--drain --survive host{soft}{exempt}");
            let command = self.arguments.command("compact", &flags);
            headline.next.push(Step::new(what, command));
        }
        if !self.is_unsure(emptied) {
            return self.answer_drained(emptied, headline, None);
        }
        let evidence = Evidence {
            survived: true,
            losses: None,
            unmodelled: &self.given.unmodelled,
        };
        headline.verdict = evidence.headline(&headline.verdict);
        self.answer_drained(emptied, headline, Some(evidence.verdict()))
    }

    /// Whether a rule that is not modelled may keep the emptied machines in use.
    fn is_unsure(&self, emptied: &Emptied<'_>) -> bool {
        emptied.drained.freed.machines > 0 && !self.given.unmodelled.0.is_empty()
    }

    pub(super) fn drained_headline(&self, emptied: &Emptied<'_>, verdict: String) -> Headline {
        let is_unsure = self.is_unsure(emptied);
        let mut next = Vec::new();
        if !is_unsure {
            next = self.switch_off(emptied);
        }
        if self.arguments.soft().is_none() && emptied.is_blocked_by_constraints() {
            let (_, large) = soften(
                &self.given.workload(),
                Soft::Large,
                &Daemons::of(self.snapshot, &[]),
            );
            let what = "See how many without the constraints of applications that run on most \
                        machines";
            let flags = format!("--drain{}", soft_flag(Soft::Large));
            let step = Step::new(what, self.arguments.command("compact", &flags));
            next.extend((!large.is_empty()).then_some(step));
        }
        let mut headline = self.headline(verdict, next, false);
        if is_unsure {
            let note = "no drain command is suggested, because the moves may violate a rule that \
                        is not modelled.";
            headline.notes.push(note.to_owned());
        } else if self.given.platform != Platform::Tepui && emptied.drained.freed.machines > 0 {
            headline.verdict = format!("{} {}", emptied.named(), headline.verdict);
            let note = "the scheduler may choose other places than these moves. Drain one node at \
                        a time, and check that no task waits.";
            (headline.notes).extend((emptied.drained.cost > 0).then(|| note.to_owned()));
        }
        headline
    }

    /// Prints and writes the answer of `--drain`. `survival` is `None` unless the user gave
    /// `--survive`, or the planner cannot tell.
    pub(super) fn answer_drained(
        &self,
        emptied: &Emptied<'_>,
        headline: Headline,
        survival: Option<Verdict>,
    ) -> Done {
        let line = || {
            let mut line = drained_line(emptied, &self.violations);
            if let Some(verdict) = survival {
                line["outcome"] = json!(verdict);
            }
            vec![line]
        };
        self.session.show(Answer {
            headline,
            fits: survival != Some(Verdict::DoesNotSurvive),
            inputs: &|| self.inputs(),
            report: &|| emptied.report(),
            json: &line,
            details: &|| {
                let lines = [emptied.lists(), emptied.summary()].concat();
                lines.iter().for_each(|line| say::sentence(line));
                print(&[emptied.moves(SHOWN_MAX)], emptied.drained.moves.len());
            },
        })?;
        Ok(survival.unwrap_or(Verdict::Survives).status())
    }

    /// Suggests a command that drains each group of machines, if the input comes from a live
    /// cluster. Otherwise suggests a command that simulates the loss of machines.
    fn switch_off(&self, emptied: &Emptied<'_>) -> Vec<Step> {
        let tepui = self.arguments.input.masters().map(|masters| {
            let leader = masters.split(',').next().unwrap_or(masters);
            let body =
                r#"{\"type\":\"DRAIN_AGENT\",\"drain_agent\":{\"agent_id\":{\"value\":\"$id\"}}}"#;
            format!(
                "curl -L -H 'Content-Type: application/json' -d \"{body}\" http://{}/api/v1",
                leader.trim_start_matches("http://")
            )
        });
        let Some(drain) = self.given.platform.drain_command("\"$id\"").or(tepui) else {
            let input = &self.arguments.input;
            let filling = self.arguments.filling();
            return vec![steps::lose_any("the cluster as it is", input, &filling)];
        };
        let steps = emptied.groups().into_iter().map(|(group, machines)| {
            let names: Vec<String> = machines.iter().map(|(_, one)| quoted(&one.name)).collect();
            Step::new(
                format!("Drain {group}, and switch them off once they are drained"),
                format!("for id in {}; do {drain}; done", names.join(" ")),
            )
        });
        steps.collect()
    }
}
