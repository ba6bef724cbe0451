//! Detects memory that keeps growing. On a graph, slow growth is easy to miss.

use super::chart::Unit;
use tepui_api::time::{DAY, SECOND, span};

/// The fewest values from which growth is reported.
const VALUES_MIN: usize = 7;

/// The least growth that is reported: in MiB, and as a fraction of the first value.
const GROWTH_MIN: f32 = 2.0;
const GROWTH_FRACTION_MIN: f32 = 0.05;

/// The least fraction of the growth that each third of the period must have. A program that
/// allocates its memory at its start does not reach it.
const THIRD_MIN: f32 = 0.15;

/// A value below this fraction of the previous one means that memory was freed, or that the
/// instance was replaced.
const DROP: f32 = 0.9;

/// By how much `values` have grown, if that is notable and each third has its share of it.
fn steady_growth(values: &[f32]) -> Option<f32> {
    let steps = values.len() - 1;
    let points = [0, 1, 2, 3].map(|third| values[third * steps / 3]);
    let growth = points[3] - points[0];
    let is_steady = points
        .windows(2)
        .all(|pair| pair[1] - pair[0] >= growth * THIRD_MIN);
    (is_steady && growth >= GROWTH_MIN.max(points[0] * GROWTH_FRACTION_MIN)).then_some(growth)
}

/// Describes the growth at the end of `values`, which are in MiB. `headroom` is the memory that is
/// left before an instance is killed.
pub fn describe(values: &[Option<f32>], step_secs: u64, headroom: Option<f32>) -> Option<String> {
    // The current step may have no measurement yet.
    let values = values.trim_suffix(&[None]);
    let mut run: Vec<f32> = Vec::new();
    for value in values.iter().rev().map_while(|value| *value) {
        if run.last().is_some_and(|later| *later < value * DROP) {
            break;
        }
        run.push(value);
    }
    run.reverse();
    // A leak can begin long after the start, so the longest steady rise at the end counts. The
    // first value may be from the middle of the instance's start.
    let mut rises = (1..=run.len().checked_sub(VALUES_MIN)? + 1).map(|start| &run[start..]);
    let (growth, steps) = rises.find_map(|rise| Some((steady_growth(rise)?, rise.len() - 1)))?;
    let millis = (steps as u64).saturating_mul(step_secs.saturating_mul(SECOND));
    let amount = Unit::Mib.format(growth);
    let period = span(millis);
    let mut text = format!("Memory keeps growing: by {amount} in {period}. This may be a leak.");
    if let Some(headroom) = headroom {
        let left = (headroom.max(0.0) / growth * millis as f32) as u64;
        if left < 7 * DAY {
            let left = span(left);
            text += &format!(" At this rate, an instance reaches its limit in about {left}.");
        }
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    fn describe(values: &[u16]) -> Option<String> {
        let values: Vec<_> = values.iter().map(|mib| Some(f32::from(*mib))).collect();
        super::describe(&values, 15, Some(48.0))
    }

    #[test]
    fn steady_growth_since_the_last_restart_is_reported() {
        assert_eq!(
            describe(&[60, 64, 2, 10, 12, 14, 16, 18, 20, 22, 24, 26]).unwrap(),
            "Memory keeps growing: by 16 MiB in 2 min. This may be a leak. At this rate, an \
             instance reaches its limit in about 6 min."
        );
    }

    #[test]
    fn a_rise_after_a_long_calm_is_reported() {
        let values = Vec::from_iter(
            [28; 60]
                .into_iter()
                .chain((1..=10).map(|step| 28 + 4 * step)),
        );
        assert!(describe(&values).unwrap().contains("by 40 MiB"));
    }

    #[test]
    fn a_start_a_jump_and_noise_are_not_reported() {
        for values in [
            &[1, 20, 40, 50, 51, 51, 51, 51, 51, 51][..],
            &[20, 20, 20, 20, 20, 20, 20, 40, 40, 40],
            &[500, 501, 502, 503, 504, 505, 506, 507],
            &[10, 20, 30, 40],
            &[],
        ] {
            assert_eq!(describe(values), None, "{values:?}");
        }
    }
}
