//! Implements the flag `--survive`, which finds machines that can be switched off while the cluster
//! still survives a loss.

use super::spares::Search;
use super::{Emptied, MoveRequest};
use crate::cli::outputs::quoted;
use crate::cli::session::Done;
use crate::cli::source::Filled;
use crate::cli::verdict::{Evidence, Verdict};
use crate::report::Step;
use std::collections::BTreeSet;
use tepui_core::allocator::AgentOrder;
use tepui_plan::compact::drain::Drained;
use tepui_what_if::Settings;

impl MoveRequest<'_> {
    /// Answers `--survive`: shows which machines can be switched off while the cluster still
    /// survives the loss of any one value of `field`. The search starts from `tightest`, the plan
    /// that ignores losses.
    pub(super) fn show_surviving(&self, field: &str, tightest: &Drained, filled: &Filled) -> Done {
        let search = Search {
            snapshot: self.snapshot,
            pending: &filled.pending,
            terms: &self.terms,
            measure: &self.measure,
            platform: self.given.platform,
            field,
            settings: Settings {
                policy: filled.policy,
                agent_order: AgentOrder::USUAL,
                seed: self.arguments.filling().seed,
                shapes: Vec::new(),
            },
            budget: &self.session.budget,
        };
        let plan = search.best(tightest)?;
        let evidence = Evidence {
            survived: plan.is_some(),
            losses: plan.as_ref().and_then(|plan| plan.losses.as_ref()),
            unmodelled: &self.given.unmodelled,
        };
        let (off, moves) = match &plan {
            Some(plan) => (plan.off.clone(), plan.moves.clone()),
            None => (BTreeSet::new(), Vec::new()),
        };
        let mut drained = tightest.with_plan(self.snapshot, &self.terms, &off, moves);
        if evidence.verdict() == Verdict::Survives {
            // All remaining machines count as spare, because any one of them can fail without harm:
            // if the tasks of a whole rack fit elsewhere, so do the tasks of any single machine in
            // it.
            let left = *drained.spare.end();
            drained.spare = left..=left;
        }
        let emptied = Emptied {
            snapshot: self.snapshot,
            drained: &drained,
            policy: filled.policy,
        };
        let loss = format!("the loss of any one {field}");
        let verdict = if plan.is_none() {
            format!("No machine can be switched off: the cluster does not survive {loss} now.")
        } else if off.is_empty() {
            format!("No machine was found without which the cluster still survives {loss}.")
        } else {
            format!("{} Then the cluster survives {loss}.", emptied.saving())
        };
        let mut headline = self.drained_headline(&emptied, verdict);
        headline.verdict = evidence.headline(&headline.verdict);
        if off.is_empty() {
            let flags = format!("--lose-any {}", quoted(field));
            let command = self.arguments.command("what-if", &flags);
            headline.next = vec![Step::new("See what each loss does now", command)];
        }
        self.answer_drained(&emptied, headline, Some(evidence.verdict()))
    }
}
