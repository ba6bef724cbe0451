//! Draws the ratio of each row as a bar, with a line where growth is linear.

use super::FACTOR;
use super::page::LIMIT;
use tepui_render::escape;

pub(super) const TITLE: &str = "What ten times the work costs";

/// What each row has more of, in a reader's words.
const LABELS: &[(&str, &str)] = &[
    ("simulated-agents", "Agents in the simulator"),
    ("agents", "Agents"),
    ("agents-awaited", "Agents that an app waits for"),
    ("executor-tasks", "Tasks on one executor"),
    ("secrets", "Secrets"),
    ("principals", "Principals"),
    ("roles", "Roles"),
    ("frameworks", "Frameworks"),
    ("subscribers-master", "Subscribers to the master's events"),
    ("subscribers-service", "Subscribers to the apps' events"),
    ("apps", "Apps"),
    ("instances", "Instances of an app"),
    ("versions", "Versions of an app"),
    ("versions-all-kept", "Versions of an app, all kept"),
    ("volumes", "Volumes"),
    ("domains", "Domains"),
    ("jobs", "Scheduled jobs"),
    ("array-members", "Members of an array"),
    ("plan-fit-shape", "Planner: how many of a size fit"),
    ("plan-fragmentation", "Planner: fragmentation"),
    ("plan-fit-running", "Planner: fit running tasks"),
    ("plan-fit-arriving", "Planner: fit arriving tasks"),
    ("plan-compact-running", "Planner: compact running tasks"),
    ("plan-compact-moves", "Planner: compact with 20 moves"),
    ("plan-compact-arriving", "Planner: compact arriving tasks"),
    ("plan-lose-host", "Planner: lose any host"),
    ("plan-lose-rack", "Planner: lose any rack"),
    ("plan-lose-zone", "Planner: lose any zone"),
    ("plan-grow-50", "Planner: grow by 50 %"),
    ("plan-grow-100", "Planner: grow by 100 %"),
    ("plan-grow-headroom", "Planner: add headroom"),
    ("plan-replay", "Planner: replay arrivals"),
    ("plan-agent-order", "Planner: compare orders of agents"),
    ("plan-sharing", "Planner: share hosts with batch work"),
];

const WIDTH: f64 = 760.0;
const BARS_LEFT: f64 = 260.0;
const BARS_WIDTH: f64 = 450.0;
const BARS_TOP: f64 = 84.0;
const ROW_HEIGHT: f64 = 20.0;

const WITHIN_LIMIT: &str = "#0072b2";
const ABOVE_LIMIT: &str = "#d55e00";

pub(super) fn label(row: &str) -> &str {
    let found = LABELS.iter().find(|(name, _)| *name == row);
    found.map_or(row, |(_, label)| label)
}

/// The picture as SVG, with the highest ratio at the top. `bars` has each row's name and ratio.
pub(super) fn draw(mut bars: Vec<(&str, f64)>) -> String {
    bars.sort_by(|one, other| other.1.total_cmp(&one.1));
    let highest = bars.iter().map(|(_, ratio)| *ratio).fold(LIMIT, f64::max);
    let length = |ratio: f64| ratio / highest * BARS_WIDTH;
    let bottom = BARS_TOP + bars.len() as f64 * ROW_HEIGHT;
    let height = bottom + 16.0;
    let linear = BARS_LEFT + length(FACTOR as f64);
    let line_top = BARS_TOP - 6.0;
    let line_label = line_top - 6.0;
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH}' height='{height}' \
         viewBox='0 0 {WIDTH} {height}' font-family='sans-serif' font-size='13' fill='#1f2328'>\n\
         <rect width='{WIDTH}' height='{height}' fill='white'/>\n\
         <text x='16' y='26' font-size='17' font-weight='bold'>{TITLE}</text>\n\
         <text x='16' y='46'>Times the CPU time or memory, in the process that grows most. Orange \
         is above {LIMIT}.</text>\n\
         <text x='{linear:.1}' y='{line_label}' text-anchor='middle'>linear: {FACTOR}</text>\n"
    );
    for (index, (name, ratio)) in bars.into_iter().enumerate() {
        let top = BARS_TOP + index as f64 * ROW_HEIGHT;
        let baseline = top + 12.0;
        let color = if ratio > LIMIT {
            ABOVE_LIMIT
        } else {
            WITHIN_LIMIT
        };
        let width = length(ratio);
        // The value of a short bar stands beyond the line, which would otherwise cross it.
        let value_left = (BARS_LEFT + width).max(linear) + 6.0;
        svg += &format!(
            "<text x='{}' y='{baseline}' text-anchor='end'>{}</text>\
             <rect x='{BARS_LEFT}' y='{top}' width='{width:.1}' height='15' fill='{color}'/>\
             <text x='{value_left:.1}' y='{baseline}'>{ratio:.1}</text>\n",
            BARS_LEFT - 8.0,
            escape(label(name))
        );
    }
    svg + &format!(
        "<path d='M{linear:.1} {line_top}V{bottom}' stroke='#1f2328' stroke-width='1.5'/>\n</svg>\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bars_are_sorted_and_show_each_value_once() {
        let svg = draw(vec![("apps", 9.4), ("domains", 14.2)]);
        assert!(svg.find(">Domains<").unwrap() < svg.find(">Apps<").unwrap());
        assert_eq!(svg.matches(">14.2<").count(), 1);
        assert_eq!(svg.matches(ABOVE_LIMIT).count(), 1);
    }
}
