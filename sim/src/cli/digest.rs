//! Shortens the timeline for the terminal.

use crate::observe::Line;
use crate::time::SimTime;
use std::collections::BTreeMap;
use tepui_core::words::counted;
use tepui_explain::without_numbers;

/// Fewer similar lines than this are all shown.
const REPEATS_MIN: usize = 3;

/// The lines from `start` on. Between two faults or outages, a line that a node repeats with other
/// numbers or ids is shown once.
pub(super) fn digest(lines: &[Line], start: Option<SimTime>) -> Vec<String> {
    let skipped = start.map_or(0, |start| lines.partition_point(|line| line.at < start));
    let mut shown = Vec::new();
    if skipped > 0 {
        let earlier = counted(&skipped, "earlier line");
        shown.push(format!("  .. {earlier}: --verbose shows everything"));
    }
    for period in lines[skipped..].split_inclusive(Line::is_landmark) {
        shown.extend(fold(period));
    }
    shown
}

fn fold(lines: &[Line]) -> Vec<String> {
    let mut similar: BTreeMap<(&str, String), Vec<usize>> = BTreeMap::new();
    for (place, line) in lines.iter().enumerate() {
        let key = (line.who.as_str(), without_numbers(&line.text));
        similar.entry(key).or_default().push(place);
    }
    let mut shown = BTreeMap::new();
    for places in similar.into_values() {
        if places.len() < REPEATS_MIN {
            shown.extend(places.into_iter().map(|at| (at, lines[at].to_string())));
            continue;
        }
        let first = &lines[places[0]];
        let until = lines[places[places.len() - 1]].at.as_secs_f64();
        let more = places.len() - 1;
        let text = format!("{first} (and {more} like it, until {until:.3}s)");
        shown.insert(places[0], text);
    }
    shown.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_up_is_left_out_and_repeats_are_folded_until_the_next_fault() {
        let second = |seconds: u64| SimTime(seconds * 1_000_000_000);
        let lines = [
            (0, "master-1", "elected"),
            (5, "", "kill -9: master-1"),
            (6, "agent-1", "trying again in 1s"),
            (6, "agent-2", "trying again in 1s"),
            (7, "agent-1", "trying again in 2s"),
            (9, "agent-1", "trying again in 4s"),
            (10, "", "kill -9: master-2"),
            (13, "agent-1", "trying again in 8s"),
        ];
        let lines = lines.map(|(at, who, text)| Line {
            at: second(at),
            who: who.into(),
            text: text.into(),
        });
        let expected = [
            "  .. 1 earlier line: --verbose shows everything".to_owned(),
            lines[1].to_string(),
            format!("{} (and 2 like it, until 9.000s)", lines[2]),
            lines[3].to_string(),
            lines[6].to_string(),
            lines[7].to_string(),
        ];
        assert_eq!(digest(&lines, Some(second(5))), expected);
    }
}
