//! Finds the periods of a recording in which no leader has reliable counts, such as the number of
//! running tasks. Charts show these periods as unknown, so that a failover does not look like an
//! outage.

use crate::Series;
use std::ops::Range;

const SECOND: u64 = 1_000_000_000;
/// The tolerance at the end of a recording, because the recordings of different nodes do not end at
/// exactly the same moment.
const END_MARGIN: u64 = 2 * SECOND;
/// An agent that has not registered with a new leader within this time counts as missing.
const AGENTS_RETURN_WITHIN: u64 = 10 * SECOND;

/// Returns the periods without a leader: the gaps that none of the leaders' `terms` covers, from
/// the start of the first term until `end`.
#[must_use]
pub fn between(terms: &[Range<u64>], end: u64) -> Vec<Range<u64>> {
    let mut terms = terms.to_vec();
    terms.sort_by_key(|term| term.start);
    let mut gaps = Vec::new();
    let Some(mut covered) = terms.first().map(|term| term.start) else {
        return gaps;
    };
    for term in terms {
        if covered < term.start {
            gaps.push(covered..term.start);
        }
        covered = covered.max(term.end);
    }
    if covered.saturating_add(END_MARGIN) < end {
        gaps.push(covered..end);
    }
    gaps
}

/// Like [`between`], but for counts that masters report. A new leader counts only the tasks of
/// agents that have registered with it, so its counts stay unknown until the agents are back.
/// `agents` is the number of registered agents over time.
#[must_use]
pub fn for_masters(terms: &[Range<u64>], agents: &[(u64, u64)], end: u64) -> Vec<Range<u64>> {
    let Some(first) = terms.iter().map(|term| term.start).min() else {
        return Vec::new();
    };
    // Begin with an empty range at the start of the first term, so that the time in which the first
    // leader waits for its agents also counts as a gap.
    let mut informed = Vec::with_capacity(terms.len() + 1);
    informed.push(first..first);
    for term in terms {
        let since = agents_returned(term.start, agents);
        if since < term.end {
            informed.push(since..term.end);
        } else if terms.iter().all(|other| other.start <= term.start) {
            // The agents never all registered with the last leader, so its counts were never
            // complete. Extend the period of unknown counts to the end of the recording.
            informed.push(end..end);
        }
    }
    between(&informed, end)
}

/// Returns the time by which the agents had registered with the leader whose term, or whose
/// recording, began at `start`.
fn agents_returned(start: u64, agents: &[(u64, u64)]) -> u64 {
    let (earlier, later) = agents.split_at(agents.partition_point(|(at, _)| *at < start));
    let before = earlier.last().map(|(_, count)| *count);
    // There are no agents to wait for if the master was already leading when its recording started,
    // or if the cluster has no agents.
    if before.unwrap_or(0) == 0 && later.first().is_none_or(|(_, count)| *count > 0) {
        return start;
    }
    let deadline = start.saturating_add(AGENTS_RETURN_WITHIN);
    let mut returned = deadline;
    let mut most = 0;
    for (at, count) in later.iter().take_while(|(at, _)| *at <= deadline) {
        if *count > most {
            (returned, most) = (*at, *count);
        }
        if before.is_some_and(|before| *count >= before) {
            return *at;
        }
    }
    returned
}

impl Series {
    /// Splits the series between `from` and `until` into the periods in which the count is known.
    /// Returns the points of each period, starting with its initial value, and its end time.
    pub(crate) fn known_parts(&self, from: u64, until: u64) -> Vec<(Vec<(u64, u64)>, u64)> {
        let mut parts = Vec::new();
        let mut start = from;
        for gap in self.unknown.iter().chain([&(until..until)]) {
            let end = gap.start.min(until);
            if start < end {
                let first = self.points.partition_point(|(at, _)| *at <= start);
                // Exclude a point that lies exactly at the start of the gap, because it belongs to
                // the gap. A point exactly at `until` is included.
                let last = (self.points)
                    .partition_point(|(at, _)| *at < end || end == until && *at == end);
                let points = self.points[first.saturating_sub(1)..last].iter();
                let points = Vec::from_iter(points.map(|(at, value)| (start.max(*at), *value)));
                if !points.is_empty() {
                    parts.push((points, end));
                }
            }
            start = start.max(gap.end);
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Story;

    fn in_seconds(points: &[(u64, u64)]) -> Vec<(u64, u64)> {
        Vec::from_iter(points.iter().map(|(at, value)| (at * SECOND, *value)))
    }

    /// Returns the periods in which the masters' counts are unknown, for a recording of 100 seconds
    /// with these leader terms and agent counts. All times are in seconds.
    fn unknown(terms: &[(u64, u64)], agents: &[(u64, u64)]) -> Vec<(u64, u64)> {
        let terms = Vec::from_iter(terms.iter().map(|(from, to)| from * SECOND..to * SECOND));
        let gaps = for_masters(&terms, &in_seconds(agents), 100 * SECOND);
        Vec::from_iter(
            gaps.iter()
                .map(|gap| (gap.start / SECOND, gap.end / SECOND)),
        )
    }

    #[test]
    fn a_failover_just_before_the_end_is_unknown() {
        let gaps = unknown(&[(0, 98), (99, 100)], &[(0, 4), (99, 0)]);
        assert_eq!(gaps, [(98, 100)]);
    }

    #[test]
    fn counts_are_unknown_until_the_agents_have_returned() {
        let terms = [(0, 39), (41, 99)];
        let all_return = [(0, 4), (41, 0), (42, 3), (43, 4), (45, 5)];
        assert_eq!(unknown(&terms, &all_return), [(39, 43)]);
        let one_is_dead = [(0, 4), (41, 0), (42, 3)];
        assert_eq!(unknown(&terms, &one_is_dead), [(39, 42)]);
        let none_returns = [(0, 4), (41, 0)];
        assert_eq!(unknown(&terms, &none_returns), [(39, 51)]);
        // The recording of the previous leader is missing, and the last leader has no successor.
        assert_eq!(
            unknown(&[(41, 80)], &[(41, 0), (42, 4)]),
            [(41, 42), (80, 100)]
        );
    }

    #[test]
    fn a_failover_is_not_drawn_as_the_lowest_count() {
        let chart = |unknown: &[Range<u64>]| {
            let series = Series {
                name: "running tasks".into(),
                points: in_seconds(&[(0, 9), (41, 0), (43, 9), (60, 6)]),
                unknown: unknown.to_vec(),
                ..Series::default()
            };
            let story = Story {
                end: 100 * SECOND,
                series: vec![series],
                ..Story::default()
            };
            story.svg()
        };
        assert!(chart(&[]).contains("lowest: 0"));
        let svg = chart(std::slice::from_ref(&(39 * SECOND..43 * SECOND)));
        assert!(svg.contains("lowest: 6"), "{svg}");
        assert!(svg.contains("unknown from 39.000s to 43.000s"), "{svg}");
    }
}
