//! Decides whether a cluster survives the loss of machines. All commands that simulate such losses
//! share this verdict.

use crate::report::words::{count, first_of};
use serde::Serialize;
use std::process::ExitCode;
use tepui_plan::input::Unmodelled;
use tepui_what_if::Losses;

/// The exit status if the requested tasks do not fit, or the cluster does not survive.
const EXIT_DOES_NOT_FIT: u8 = 2;

/// The exit status of each answer that starts with "Cannot tell".
const EXIT_CANNOT_TELL: u8 = 7;

/// The maximum number of unmodelled rules to name in the first line of the answer. A note below it
/// lists all of them.
const RULES_MAX: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Survives,
    DoesNotSurvive,
    CannotTell,
}

impl Verdict {
    pub(super) const fn of(fits: bool) -> Verdict {
        match fits {
            true => Verdict::Survives,
            false => Verdict::DoesNotSurvive,
        }
    }

    pub(super) fn status(self) -> ExitCode {
        match self {
            Verdict::Survives => ExitCode::SUCCESS,
            Verdict::DoesNotSurvive => ExitCode::from(EXIT_DOES_NOT_FIT),
            Verdict::CannotTell => ExitCode::from(EXIT_CANNOT_TELL),
        }
    }
}

/// The simulation results and options from which the planner decides whether the cluster survives a
/// loss of machines.
pub(super) struct Evidence<'a> {
    /// Whether the cluster survived in every simulation.
    pub(super) survived: bool,
    /// The machine losses that the planner chose to try; `None` if the user named the machines to
    /// lose.
    pub(super) losses: Option<&'a Losses>,
    pub(super) unmodelled: &'a Unmodelled,
}

impl Evidence<'_> {
    pub(super) fn verdict(&self) -> Verdict {
        if !self.survived {
            Verdict::DoesNotSurvive
        } else if self.sample().is_some() || !self.unmodelled.0.is_empty() {
            Verdict::CannotTell
        } else {
            Verdict::Survives
        }
    }

    /// The first line of the answer, from a sentence about what was simulated.
    pub(super) fn headline(&self, simulated: &str) -> String {
        match (self.verdict(), self.sample()) {
            (Verdict::CannotTell, sample) => {
                let gaps = Vec::from_iter(sample.into_iter().chain(self.rules())).join("; ");
                format!("Cannot tell ({gaps}). As far as simulated: {simulated}")
            }
            (Verdict::DoesNotSurvive, Some(sample)) => {
                format!("Not all losses are survived ({sample}). {simulated}")
            }
            _ => simulated.to_owned(),
        }
    }

    /// A phrase such as `9 of 100 tried`; `None` if all possible losses were tried.
    fn sample(&self) -> Option<String> {
        let losses = self.losses?;
        let possible = match usize::try_from(losses.possible) {
            Ok(possible) if possible < i64::MAX as usize => count(possible),
            _ => "very many".to_owned(),
        };
        let text = format!("{} of {possible} tried", count(losses.tried()));
        losses.is_sample().then_some(text)
    }

    fn rules(&self) -> Option<String> {
        let rules = &self.unmodelled.0;
        let names = first_of(rules.keys(), RULES_MAX, |more| format!(", and {more} more"));
        (!rules.is_empty()).then(|| format!("not modelled: {names}"))
    }
}
