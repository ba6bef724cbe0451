//! The failures of many seeds, grouped by cause.

use crate::run::{Outcome, Verdict};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;

/// How many seeds are kept for each cause, so that users can reproduce the failure. The smallest
/// seeds are kept.
const SEEDS_SHOWN: usize = 3;

/// The cause of a failure: its message without the numbers that differ from seed to seed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cause {
    verdict: Verdict,
    invariant: String,
    found: String,
}

/// The failed seeds that have the same cause.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Group {
    /// The verdict with which the runs of this group's seeds failed.
    pub verdict: Option<Verdict>,
    /// The invariant that was violated, or the goal that was not reached.
    pub invariant: String,
    /// The failure message from the run with the lowest seed in this group.
    pub found: String,
    /// How many seeds failed for this cause.
    pub count: u64,
    /// The lowest few of the seeds that failed for this cause, in ascending order.
    pub seeds: Vec<u64>,
    /// The command that repeats the run of the smallest failed seed.
    pub repeat: String,
}

/// The failed runs so far, grouped by the cause of their failure.
#[derive(Debug, Default)]
pub struct Causes(BTreeMap<Cause, Group>);

impl Causes {
    /// Adds a failed run. Returns `true` if no earlier run failed for the same cause.
    pub fn add(&mut self, outcome: &Outcome) -> bool {
        let first = outcome.violations.first();
        let (invariant, found) = first.map_or_else(Default::default, |violation| {
            (violation.invariant.clone(), violation.found.clone())
        });
        self.add_group(Group {
            verdict: Some(outcome.verdict),
            invariant,
            found,
            count: 1,
            seeds: vec![outcome.seed],
            repeat: outcome.repeat.clone(),
        })
    }

    /// Adds a group of runs that failed for the same cause. Returns `true` if no earlier run failed
    /// for that cause.
    pub fn add_group(&mut self, mut other: Group) -> bool {
        let cause = Cause {
            verdict: other.verdict.unwrap_or(Verdict::Crash),
            invariant: without_numbers(&other.invariant),
            found: without_numbers(&other.found),
        };
        let group = self.0.entry(cause).or_default();
        let is_new = group.count == 0;
        // The group keeps the message of its smallest seed.
        if is_new || other.seeds.first() < group.seeds.first() {
            std::mem::swap(group, &mut other);
        }
        group.count = group.count.saturating_add(other.count);
        group.seeds.append(&mut other.seeds);
        group.seeds.sort_unstable();
        group.seeds.truncate(SEEDS_SHOWN);
        is_new
    }

    /// The causes, the most frequent first.
    #[must_use]
    pub fn groups(&self) -> Vec<&Group> {
        let mut groups: Vec<&Group> = self.0.values().collect();
        groups.sort_by_key(|group| (u64::MAX - group.count, group.seeds.first().copied()));
        groups
    }
}

impl Serialize for Causes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.values())
    }
}

impl<'de> Deserialize<'de> for Causes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Causes, D::Error> {
        let mut causes = Causes::default();
        for group in Vec::deserialize(deserializer)? {
            causes.add_group(group);
        }
        Ok(causes)
    }
}

/// Replaces the numbers and random ids in a message with `#`. Adjacent list items that are equal
/// after that are collapsed into one.
fn without_numbers(message: &str) -> String {
    let mut text = String::with_capacity(message.len());
    let mut word = String::new();
    for c in message.chars().chain([' ']) {
        if c.is_ascii_alphanumeric() {
            word.push(c);
            continue;
        }
        push_word(&mut text, &word);
        word.clear();
        text.push(c);
    }
    text.pop();
    let mut parts: Vec<&str> = text.split(", ").collect();
    parts.dedup_by(|next, previous| previous.ends_with(*next));
    parts.join(", ")
}

fn push_word(text: &mut String, word: &str) {
    const DRAWN_ID: usize = 4;
    let is_hex = word.chars().all(|c| c.is_ascii_hexdigit());
    let has_digit = word.contains(|c: char| c.is_ascii_digit());
    if has_digit && is_hex && word.len() >= DRAWN_ID {
        return text.push('#');
    }
    let mut in_number = false;
    for c in word.chars() {
        if !c.is_ascii_digit() {
            text.push(c);
        } else if !in_number {
            text.push('#');
        }
        in_number = c.is_ascii_digit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::framework::Schedulers;
    use crate::run::Plan;
    use crate::scenario::parse;

    fn failed(seed: u64, found: &str) -> Outcome {
        let plan = Plan::new("x.yaml", parse("x.yaml", "{}").unwrap(), &Schedulers::new());
        let mut outcome = Outcome::crashed(&plan.unwrap(), seed, found.to_owned());
        outcome.verdict = Verdict::Safety;
        outcome
    }

    #[test]
    fn messages_that_differ_in_numbers_have_one_cause() {
        let alike = [
            "1.1-0000/web.3.17 runs, told TASK_LOST (and 0 more)",
            "2.3-0011/web.12.4 runs, told TASK_LOST (and 12 more)",
        ];
        assert_eq!(without_numbers(alike[0]), without_numbers(alike[1]));
        assert_eq!(
            without_numbers("not registered: agent-3, agent-17"),
            "not registered: agent-#"
        );
        assert_eq!(without_numbers("update 0f3c9a77-ab12"), "update #-#");
    }

    #[test]
    fn a_group_keeps_its_smallest_seeds() {
        let mut causes = Causes::default();
        for seed in [9, 4, 7, 2, 8] {
            causes.add(&failed(seed, &format!("{seed} tasks wait")));
        }
        assert!(causes.add(&failed(1, "no master leads")));
        let groups = causes.groups();
        assert_eq!((groups[0].count, &groups[0].seeds[..]), (5, &[2, 4, 7][..]));
        assert_eq!(groups[0].found, "2 tasks wait");
        assert_eq!(groups.len(), 2);
    }
}
