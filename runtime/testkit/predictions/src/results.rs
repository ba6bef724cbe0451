//! Counts correct and incorrect predictions.

use crate::state::Truth;
use crate::tools::{Answer, Prediction};
use std::collections::BTreeMap;

/// A tool that predicts the outcome of a change to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tool {
    /// `tepui rehearse`.
    Rehearse,
    /// `--dry-run`, and the previews of the web UI.
    Preview,
    /// `tepui plan what-if`.
    WhatIf,
    /// `tepui risks`. Each of its statements about the leader or a domain counts as a case.
    Risks,
}

impl Tool {
    /// Its name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Tool::Rehearse => "rehearse",
            Tool::Preview => "--dry-run",
            Tool::WhatIf => "plan what-if",
            Tool::Risks => "risks",
        }
    }

    /// Whether the change went well in the respect that this tool predicts; `None` if the tool
    /// makes no prediction about this kind of outcome.
    pub(crate) fn is_kept(self, truth: &Truth) -> Option<bool> {
        match (self, truth) {
            (_, Truth::Well) => Some(true),
            (Tool::Rehearse, _) | (_, Truth::NotDone(_) | Truth::NoLeader | Truth::Silent(_)) => {
                Some(false)
            }
            // The other tools predict that instances are placed, not that enough stay ready
            // meanwhile.
            (_, Truth::Outage(_) | Truth::Paused) => Some(true),
            // A dry run rejects such a change before it checks capacity.
            (_, Truth::Invalid | Truth::Locked) => None,
        }
    }
}

/// The accuracy of one tool's predictions.
#[derive(Clone, Debug, Default)]
pub struct Score {
    /// How many changes the tool predicted.
    pub cases: u64,
    /// How many of the predicted changes actually failed, counting only the kinds of failure that
    /// the tool is meant to predict.
    pub wrong: u64,
    /// A line for each change that failed although the tool had predicted that it fits.
    pub false_fits: Vec<String>,
    /// A line for each change that succeeded although the tool had predicted a failure.
    pub false_alarms: Vec<String>,
    /// A line for each change without a verdict.
    pub no_verdict: Vec<String>,
    /// How many changes succeeded while the master preempted tasks.
    pub preempting: u64,
    /// A line for each such change that the tool said fits, without mentioning preemption.
    pub unannounced: Vec<String>,
}

/// How well the tools predicted the changes, summed over a set of seeds.
#[derive(Clone, Debug, Default)]
pub struct Results {
    /// The score of each tool.
    pub scores: BTreeMap<Tool, Score>,
    /// How many changes went wrong in clusters with each feature, and for each kind of app.
    pub wrong_with: BTreeMap<String, u64>,
}

/// One test case: a change that was carried out, with its real outcome and each tool's prediction.
pub(crate) struct Case {
    pub seed: u64,
    /// A description of the change.
    pub change: String,
    /// The features of the cluster and of the change.
    pub features: Vec<String>,
    pub truth: Truth,
    /// Whether the master preempted a task after the change began.
    pub has_preempted: bool,
    /// See [`State::lacks_other_tasks`](crate::state::State::lacks_other_tasks).
    pub lacks_other_tasks: bool,
    pub answers: Vec<(Tool, Answer)>,
    /// The statements of [`Tool::Risks`], each with its own outcome.
    pub risks: Vec<(Truth, Answer)>,
}

impl Results {
    /// Adds the results of other seeds.
    pub fn merge(&mut self, other: Results) {
        for (tool, more) in other.scores {
            let score = self.scores.entry(tool).or_default();
            score.cases += more.cases;
            score.wrong += more.wrong;
            score.false_fits.extend(more.false_fits);
            score.false_alarms.extend(more.false_alarms);
            score.no_verdict.extend(more.no_verdict);
            score.preempting += more.preempting;
            score.unannounced.extend(more.unannounced);
        }
        for (feature, count) in other.wrong_with {
            *self.wrong_with.entry(feature).or_default() += count;
        }
    }

    pub(crate) fn add(&mut self, case: Case) {
        let Case {
            seed,
            change,
            features,
            truth,
            has_preempted,
            lacks_other_tasks,
            answers,
            risks,
        } = case;
        let answers = (answers.into_iter()).map(|(tool, answer)| (tool, truth.clone(), answer));
        let risks = (risks.into_iter()).map(|(truth, answer)| (Tool::Risks, truth, answer));
        for (tool, truth, (prediction, answer)) in answers.chain(risks) {
            let has_preempted = has_preempted && tool != Tool::Risks;
            let Some(went_well) = tool.is_kept(&truth) else {
                continue;
            };
            // These two also report tasks of other frameworks that do not fit.
            let reports_others = matches!(tool, Tool::Preview | Tool::WhatIf);
            let is_confirmed =
                reports_others && lacks_other_tasks && prediction == Prediction::Wrong;
            let went_well = went_well && !is_confirmed;
            let score = self.scores.entry(tool).or_default();
            score.cases += 1;
            if !went_well {
                score.wrong += 1;
            }
            if went_well && has_preempted {
                score.preempting += 1;
            }
            // The planner prints its own answer, so only its exit status is known here.
            let omits_victims =
                has_preempted && tool != Tool::WhatIf && !answer.to_lowercase().contains("preempt");
            let lines = match prediction {
                Prediction::Fits if !went_well => &mut score.false_fits,
                Prediction::Fits if omits_victims => &mut score.unannounced,
                Prediction::Wrong if went_well => &mut score.false_alarms,
                Prediction::NoVerdict => &mut score.no_verdict,
                Prediction::Fits | Prediction::Wrong => continue,
            };
            lines.push(format!(
                "seed {seed}: {truth:?}, but \"{answer}\" for {change} with {features:?}"
            ));
        }
        if truth != Truth::Well {
            for feature in features {
                *self.wrong_with.entry(feature).or_default() += 1;
            }
        }
    }
}
