//! Draws dashed lines. The implementation in `plotters` calls `hypotf`, which would make the binary
//! require glibc 2.35.

/// The lengths of a dash, and of a dash with its gap, in pixels.
const DASH: f64 = 14.0;
const PERIOD: f64 = 21.0;

/// The dashes of the line through `points`. A dash continues around corners.
pub(super) fn dashes(points: &[(i32, i32)]) -> Vec<Vec<(i32, i32)>> {
    let mut dashes: Vec<Vec<_>> = Vec::new();
    let mut start = 0.0;
    for pair in points.windows(2).filter(|pair| pair[0] != pair[1]) {
        let [(x, y), to] = [pair[0], pair[1]].map(|(x, y)| (f64::from(x), f64::from(y)));
        let dx = to.0 - x;
        let dy = to.1 - y;
        let end = start + (dx * dx + dy * dy).sqrt();
        let at = |distance: f64| {
            let share = ((distance - start) / (end - start)).clamp(0.0, 1.0);
            (
                (x + dx * share).round() as i32,
                (y + dy * share).round() as i32,
            )
        };
        let mut from = (start / PERIOD).floor() * PERIOD;
        while from < end {
            if from >= start {
                dashes.push(vec![at(from)]);
            }
            if from + DASH > start
                && let Some(dash) = dashes.last_mut()
            {
                dash.push(at(from + DASH));
            }
            from += PERIOD;
        }
        start = end;
    }
    dashes
}

#[test]
fn dashes_continue_around_corners() {
    let found = dashes(&[(0, 0), (30, 0), (30, 0), (30, 8), (30, 20)]);
    let corner = vec![(21, 0), (30, 0), (30, 5)];
    assert_eq!(
        found,
        [vec![(0, 0), (14, 0)], corner, vec![(30, 12), (30, 20)]]
    );
}
