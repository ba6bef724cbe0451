//! Tests predictions against what happens.
//!
//! Each seed draws a cluster, its history and a change. The simulated master exports the cluster,
//! and each tool predicts from that file. Then the change is carried out in the same simulated
//! cluster.

mod apps;
mod change;
mod cluster;
mod report;
mod tools;
mod truth;

use change::Change;
use cluster::Cluster;
use std::collections::BTreeMap;
use std::path::Path;
use tepui_core::rng::Rng;
use tepui_export::AgentState;
use tools::Prediction;
use truth::{Moment, Truth};

/// The runs of a rehearsal. If they go well and the change does not, it gets its default number.
pub const RUNS: u64 = 4;
const RUNS_DEFAULT: u64 = 1000;

/// How the predictions of one tool have turned out.
#[derive(Clone, Debug, Default)]
pub struct Score {
    /// How many changes it was asked about.
    pub cases: u64,
    /// How many of them went wrong, by what the tool promises.
    pub wrong: u64,
    /// A line for each change that went wrong after the tool had said that it fits.
    pub false_fits: Vec<String>,
    /// A line for each change that went well against the tool's verdict.
    pub false_alarms: Vec<String>,
    /// A line for each change without a verdict.
    pub no_verdict: Vec<String>,
}

/// The results of some seeds.
#[derive(Clone, Debug, Default)]
pub struct Results {
    /// By the name of the tool.
    pub scores: BTreeMap<&'static str, Score>,
    /// How many changes went wrong in clusters with each feature, and for each kind of app.
    pub wrong_with: BTreeMap<String, u64>,
}

impl Score {
    fn add(&mut self, prediction: Prediction, went_well: bool, line: String) {
        self.cases += 1;
        if !went_well {
            self.wrong += 1;
        }
        match prediction {
            Prediction::Fits if !went_well => self.false_fits.push(line),
            Prediction::Wrong if went_well => self.false_alarms.push(line),
            Prediction::NoVerdict => self.no_verdict.push(line),
            Prediction::Fits | Prediction::Wrong => {}
        }
    }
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
        }
        for (feature, count) in other.wrong_with {
            *self.wrong_with.entry(feature).or_default() += count;
        }
    }

    /// Adds the case of a seed. Its files are written to `folder`: `copy.json`, `app.json`, and the
    /// scenario `truth.yaml`.
    ///
    /// # Errors
    /// If the simulated cluster breaks an invariant, or a file cannot be written.
    pub fn add(&mut self, seed: u64, folder: &Path) -> Result<(), String> {
        let failed = |why: String| format!("seed {seed}: {why}");
        let write = |name: &str, text: String| {
            std::fs::write(folder.join(name), text).map_err(|why| failed(why.to_string()))
        };
        let mut rng = Rng::from_seed(seed, "predictions");
        let cluster = Cluster::draw(&mut rng);
        let before = Moment::after(&cluster, None, seed).map_err(failed)?;
        let mut export = before.export();
        // A simulated scheduler gets its secrets from the scenario, and not from the master.
        export.secrets = cluster.empty.secrets.clone();
        write("copy.json", tepui_export::file::write(&export).to_string())?;
        let agents = export.agents.values();
        let answering = agents.filter(|agent| agent.state == AgentState::Connected);
        let hosts = Vec::from_iter(answering.map(|agent| agent.info.hostname.clone()));
        if hosts.is_empty() {
            return Ok(());
        }
        let (change, kind) = Change::draw(&mut rng, &cluster, &hosts);
        write(
            "truth.yaml",
            truth::scenario(&cluster, Some(&change)).to_string(),
        )?;
        let truth = truth::of(&cluster, &before, &change, seed).map_err(failed)?;
        let went_well = truth == Truth::Well;
        if !went_well {
            let kind = kind.map(|kind| format!("an app of the kind {kind:?}"));
            let features = cluster.features.iter().map(ToString::to_string);
            for feature in features.chain(kind) {
                *self.wrong_with.entry(feature).or_default() += 1;
            }
        }
        let line = |answer: &str| {
            let (features, step) = (&cluster.features, change.step());
            format!("seed {seed}: {truth:?}, but \"{answer}\" for {step} with {features:?}")
        };
        let mut rehearsed = tools::rehearse(folder, &change, RUNS);
        if rehearsed.0 == Prediction::Fits && !went_well {
            rehearsed = tools::rehearse(folder, &change, RUNS_DEFAULT);
        }
        let score = self.scores.entry("rehearse").or_default();
        score.add(rehearsed.0, went_well, line(&rehearsed.1));

        // The other tools promise only room: not health, nor that instances serve meanwhile.
        if cluster.failing.is_some() || truth == Truth::Locked {
            return Ok(());
        }
        let had_room = matches!(truth, Truth::Well | Truth::Outage(_));
        let (prediction, answer) = tools::preview(&export, &change);
        let score = self.scores.entry("previews").or_default();
        score.add(prediction, had_room, line(&answer));
        if let Change::Lose(host) = &change {
            let prediction = tools::what_if(folder, host);
            let score = self.scores.entry("plan what-if").or_default();
            score.add(prediction, had_room, line(&format!("{prediction:?}")));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Results;

    #[test]
    fn no_tool_says_wrongly_that_a_change_fits() {
        let (folder, mut results) = (tempfile::tempdir().unwrap(), Results::default());
        for seed in 1..=100 {
            results.add(seed, folder.path()).unwrap();
        }
        assert_eq!(results.scores.len(), 3);
        for (tool, score) in &results.scores {
            assert_eq!(score.false_fits, [""; 0], "{tool}");
            assert!(score.false_alarms.len() <= 2, "{tool}: {score:#?}");
            assert!(score.no_verdict.len() <= 4, "{tool}: {score:#?}");
        }
        assert!(results.scores["rehearse"].wrong >= 25, "{results:#?}");
    }
}
