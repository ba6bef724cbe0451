//! Draws a run as SVG: a lane for each node, and gauges and latencies below.

mod curves;

use crate::causes::smaller_side;
use crate::text::Link;
use crate::words::moment;
use crate::{Band, Explanation, Filter, Role, State, Story};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use tepui_render::{escape, plain};

/// The colours of leaders. They are distinguishable from the colours of faults, even for
/// colour-blind readers.
const LEADERS: [&str; 6] = [
    "#2f7ed8", "#1a9e77", "#8e6bd0", "#17a2b8", "#7f9a1f", "#c86bb0",
];
const RED: &str = "#d7301f";
/// The first of three colours, defined here and below, that the page's style sheet replaces in dark
/// mode.
const INK: &str = "#1F1F1F";
const MUTED: &str = "#5F5F5F";
const GRID: &str = "#DEDEDE";
const STATES: [(State, &str); 6] = [
    (State::Leads, "leads"),
    (State::Follows, "registered"),
    (State::Down, "down"),
    (State::Paused, "paused"),
    (State::Cut, "cut off"),
    (State::Slow, "slow"),
];

/// `LANE` is the height of a labelled lane in the chart, and `NAMED_MAX` is the maximum number of
/// labelled lanes. All other lanes together share the height `THIN_HEIGHT`.
const LANE: f64 = 20.0;
const NAMED_MAX: usize = 32;
const THIN_HEIGHT: f64 = 400.0;
/// The average width of a character of the chart's text, in SVG units.
const LETTER: f64 = 6.6;

/// The data from which a chart is drawn, and the filter that selects what it shows.
pub(crate) struct View<'a> {
    pub story: &'a Story,
    pub explanation: &'a Explanation,
    pub links: &'a [Link<'a>],
    pub filter: &'a Filter,
    /// A prefix that keeps the SVG's element ids unique within the HTML page.
    pub name: &'a str,
}

struct Chart<'a> {
    view: &'a View<'a>,
    id: String,
    svg: String,
    left: f64,
    right: f64,
    from: u64,
    until: u64,
    /// The y coordinate of the lower edge of everything drawn so far.
    y: f64,
    /// The top and the height of each lane.
    lanes: BTreeMap<usize, (f64, f64)>,
}

macro_rules! draw {
    ($chart:expr, $($text:tt)*) => {{
        let text = format!($($text)*);
        let _ = writeln!($chart.svg, "{text}");
    }};
}

impl View<'_> {
    /// Renders the chart as SVG. `class` is `broad` for wide screens, or `narrow`.
    pub(crate) fn svg(&self, class: &str) -> String {
        let (width, left) = if class == "narrow" {
            (370, 86)
        } else {
            (960, 130)
        };
        let from = self.filter.from.unwrap_or(0).min(self.story.end);
        let until = self.filter.until.unwrap_or(u64::MAX).min(self.story.end);
        let mut chart = Chart {
            view: self,
            id: format!("{}-{class}", self.name),
            svg: String::new(),
            left: f64::from(left),
            right: f64::from(width - 14),
            from,
            until: until.max(from + 1_000_000),
            y: 0.0,
            lanes: BTreeMap::new(),
        };
        chart.legend();
        let top = chart.y + 18.0;
        chart.y = top;
        chart.actions();
        chart.lanes();
        chart.bands();
        chart.all_series();
        chart.axis(top);
        chart.chain(top);
        let Chart { id, svg, .. } = &chart;
        let height = chart.y + 24.0;
        let until = chart.until;
        format!(
            "<svg class=\"{class}\" xmlns=\"http://www.w3.org/2000/svg\" role=\"img\" \
             viewBox=\"0 0 {width} {height:.0}\" font-family=\"sans-serif\" font-size=\"12\" \
             data-axis=\"{left} {} {from} {until}\"><pattern id=\"{id}\" width=\"5\" height=\"5\" \
             patternUnits=\"userSpaceOnUse\" patternTransform=\"rotate(45)\"><rect width=\"5\" \
             height=\"5\" fill=\"#fde3de\" opacity=\".55\"/><rect width=\"1.6\" height=\"5\" \
             fill=\"{RED}\"/></pattern><rect width=\"100%\" height=\"100%\" fill=\"#FFFFFF\"/>\n\
             {svg}</svg>\n",
            chart.right
        )
    }
}

impl Chart<'_> {
    fn x(&self, at: u64) -> f64 {
        let part = (at.clamp(self.from, self.until) - self.from) as f64;
        self.left + (self.right - self.left) * part / (self.until - self.from) as f64
    }

    fn shows(&self, at: u64) -> bool {
        (self.from..=self.until).contains(&at)
    }

    fn text(&mut self, x: f64, y: f64, anchor: &str, fill: &str, text: &str) {
        let text = escape(&plain(text));
        let place = format!("x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\"");
        draw!(self, "<text {place} fill=\"{fill}\">{text}</text>");
    }

    /// Writes the name of a lane. A long name is shortened in the middle, because names usually
    /// differ at the end.
    fn label(&mut self, y: f64, fill: &str, name: &str) {
        let room = ((self.left - 11.0) / LETTER) as usize;
        let mut letters: Vec<char> = name.chars().collect();
        if letters.len() > room {
            letters.splice(room / 2..=letters.len() - room.div_ceil(2), ['\u{2026}']);
        }
        let name = String::from_iter(letters);
        self.text(self.left - 11.0, y + 4.0, "end", fill, &name);
    }

    fn rect(&mut self, [x, y, width, height]: [f64; 4], fill: &str, title: &str) {
        let size = format!("width=\"{width:.1}\" height=\"{height:.1}\" fill=\"{fill}\"");
        let title = escape(&plain(title));
        draw!(
            self,
            "<rect x=\"{x:.1}\" y=\"{y:.1}\" {size}><title>{title}</title></rect>"
        );
    }

    fn path(&mut self, path: &str, stroke: &str, more: &str) {
        draw!(
            self,
            "<path d=\"{path}\" fill=\"none\" stroke=\"{stroke}\" {more}/>"
        );
    }

    /// Draws a node's state as a box. The box of a fault is lower than the lane, so that the
    /// leader's colour stays visible around it.
    fn state(&mut self, state: State, leader: usize, area: [f64; 4], title: &str) {
        let colour = LEADERS[leader % LEADERS.len()];
        let (fill, share) = match state {
            State::Leads => (colour.to_owned(), 0.9),
            State::Follows => (format!("{colour}90"), 0.25),
            State::Down => ("#666".into(), 0.75),
            State::Paused => ("#f0b429".into(), 0.65),
            State::Cut => (format!("url(#{})", self.id), 0.75),
            State::Slow => ("#e8833a".into(), 0.4),
        };
        let [x, y, width, height] = area;
        let (fill, share) = match state {
            // A thin lane is too small for a pattern or a border.
            State::Cut if height < LANE / 2.0 => (RED.into(), 1.0),
            _ if height < LANE / 2.0 && state > State::Follows => (fill, 1.0),
            _ => (fill, share),
        };
        let y = y + height * (1.0 - share) / 2.0;
        self.rect([x, y, width, height * share], &fill, title);
    }

    fn legend(&mut self) {
        let mut x = 0.0;
        for (state, name) in STATES {
            if !self.view.story.bands.iter().any(|band| band.state == state) {
                continue;
            }
            let width = 36.0 + LETTER * name.len() as f64;
            if x + width > self.right {
                (x, self.y) = (0.0, self.y + LANE);
            }
            self.state(state, 0, [x, self.y + 2.0, 20.0, 16.0], name);
            self.text(x + 24.0, self.y + 14.0, "start", MUTED, name);
            x += width;
        }
        self.y += LANE;
    }

    /// Draws a row with a mark for each fault and request. Marks that fall on the same pixel are
    /// merged, and their descriptions are combined.
    fn actions(&mut self) {
        let story = self.view.story;
        let mut marks: BTreeMap<u32, Vec<String>> = BTreeMap::new();
        for event in &story.events {
            if event.node.is_none() && self.shows(event.at) {
                let texts = marks.entry(self.x(event.at) as u32).or_default();
                let text = || format!("{} {}", moment(event.at), event.text);
                texts.extend((texts.len() < 4).then(text));
            }
        }
        self.label(self.y + LANE / 2.0, MUTED, "actions");
        let ends = marks.keys().skip(1).map(|x| f64::from(*x));
        for ((x, texts), end) in marks.iter().zip(ends.chain([self.right])) {
            let x = f64::from(*x);
            self.rect(
                [x - 1.0, self.y + 3.0, 3.0, 14.0],
                "#888",
                &texts.join("; "),
            );
            let room = ((end - x - 10.0) / LETTER) as usize;
            let text = texts[texts.len() - 1].split_once(' ').unwrap_or_default().1;
            if room >= 8 {
                let mut short: String = text.chars().take(room).collect();
                short.extend((short.len() < text.len()).then_some('\u{2026}'));
                self.text(x + 5.0, self.y + 14.0, "start", MUTED, &short);
            }
        }
        self.y += LANE + 4.0;
    }

    /// Lays out the lanes. In a large cluster, only the most important nodes get a labelled lane.
    fn lanes(&mut self) {
        let View { story, filter, .. } = *self.view;
        let linked = self.view.links.iter().filter_map(|link| link.event.node);
        let mut concerned: BTreeSet<usize> = linked.map(|node| story.nodes[node].lane).collect();
        concerned.extend(&self.view.explanation.nodes);
        let faults = story
            .bands
            .iter()
            .filter(|band| band.state > State::Follows);
        let hit: BTreeSet<&usize> = faults.flat_map(smaller_side).collect();
        // Find the nodes that have events, so that spare masters that were never started can be
        // left out of the chart.
        let active: BTreeSet<usize> = story.events.iter().filter_map(|e| e.node).collect();
        let mut all = Vec::from_iter((0..story.nodes.len()).filter(|index| {
            let node = &story.nodes[*index];
            let is_wanted = filter.nodes.is_empty() || filter.nodes.contains(&node.name);
            node.lane == *index
                && is_wanted
                && (node.role != Role::Master || active.contains(index))
        }));
        let is_agent = |node: &usize| story.nodes[*node].role == Role::Agent;
        all.sort_by_key(|n| (!concerned.contains(n), is_agent(n), !hit.contains(n)));
        let count = if all.len() > NAMED_MAX {
            NAMED_MAX / 2
        } else {
            all.len()
        };
        let (named, thin) = all.split_at_mut(count);
        named.sort_by_key(|node| (is_agent(node), *node));
        thin.sort_unstable();
        for node in named.iter() {
            let middle = self.y + LANE / 2.0;
            self.path(&format!("M{} {middle}H{}", self.left, self.right), GRID, "");
            let fill = if concerned.contains(node) { INK } else { MUTED };
            self.label(middle, fill, &story.nodes[*node].name);
            self.lanes.insert(*node, (self.y, LANE));
            self.y += LANE;
        }
        if thin.is_empty() {
            return;
        }
        let heading = format!("{} more nodes, one line each", thin.len());
        self.text(self.left, self.y + 16.0, "start", MUTED, &heading);
        self.y += LANE + 4.0;
        let height = (THIN_HEIGHT / thin.len() as f64).min(6.0);
        for (place, node) in thin.iter().enumerate() {
            if place % (1.5 * LANE / height).ceil() as usize == 0 {
                self.label(self.y, MUTED, &story.nodes[*node].name);
            }
            self.lanes.insert(*node, (self.y, height));
            self.y += height;
        }
    }

    fn bands(&mut self) {
        let story = self.view.story;
        let is_shown = |band: &&Band| band.from <= self.until && band.until >= self.from;
        let mut bands: Vec<&Band> = story.bands.iter().filter(is_shown).collect();
        bands.sort_by_key(|band| band.state);
        // Avoid drawing the same box twice: a two-way partition consists of two bands, and very
        // thin lanes can fall on the same row of pixels.
        let mut drawn = BTreeSet::new();
        for band in bands {
            let x = self.x(band.from);
            let end = self.x(band.until);
            let name = STATES.iter().find(|(state, _)| *state == band.state);
            let name = name.map_or("", |(_, name)| name);
            let is_fault = band.state > State::Follows;
            let cause = if is_fault { band.cause } else { None };
            let cause = cause.map(|cause| story.describe(&story.events[cause], &[]));
            let until = moment(band.until.min(story.end));
            let when = format!("{name} from {} to {until}", moment(band.from));
            for node in smaller_side(band) {
                let Some((y, height)) = self.lanes.get(node).copied() else {
                    continue;
                };
                if !drawn.insert((band.state, y as u32, x as u32, end as u32)) {
                    continue;
                }
                let who = &story.nodes[*node].name;
                let cause = cause.as_deref().unwrap_or("");
                let leader = *band.others.first().unwrap_or(node);
                let area = [x, y, (end - x).max(1.5), height.max(1.0)];
                self.state(band.state, leader, area, &format!("{who}: {when}. {cause}"));
            }
        }
    }

    fn axis(&mut self, top: f64) {
        let least = (self.until - self.from) as f64 / ((self.right - self.left) / 64.0);
        let steps = (3..19).flat_map(|power| [1, 2, 5].map(|step| step * 10_u64.pow(power)));
        let step = steps
            .into_iter()
            .find(|step| *step as f64 >= least)
            .unwrap_or(u64::MAX);
        for tick in self.from.div_ceil(step)..=self.until / step {
            let x = self.x(tick * step);
            let text = format!("{}s", (tick * step) as f64 / 1e9);
            self.path(&format!("M{x:.1} {top}V{}", self.y + 4.0), "#8883", "");
            let x = x.min(self.right + 14.0 - LETTER * text.len() as f64 / 2.0);
            for y in [top - 4.0, self.y + 18.0] {
                self.text(x, y, "middle", MUTED, &text);
            }
        }
    }

    /// Draws a red vertical line at the time of the failure, and numbered markers for the chain of
    /// events that led to it.
    fn chain(&mut self, top: f64) {
        let story = self.view.story;
        if let Some(failure) = story.failure.as_ref().filter(|f| self.shows(f.at)) {
            let line = format!("M{:.1} {top}V{}", self.x(failure.at), self.y + 4.0);
            self.path(&line, RED, "stroke-width=\"2\"");
        }
        let mut places: Vec<(usize, f64, f64)> = Vec::new();
        for (number, link) in (1..).zip(self.view.links) {
            let lane = link.event.node.map(|node| story.nodes[node].lane);
            let lane = lane
                .map_or(Some(&(top, LANE)), |lane| self.lanes.get(&lane))
                .copied();
            if self.shows(link.event.at)
                && let Some((y, height)) = lane
            {
                // Put an action's number to the left of its mark, so that it does not cover the
                // label.
                let aside = if link.event.node.is_none() { 9.0 } else { 0.0 };
                places.push((number, self.x(link.event.at) - aside, y + height / 2.0));
            }
        }
        if places.len() > 1 {
            let points = places.iter().map(|(_, x, y)| format!("{x:.1} {y:.1} "));
            let line = format!("M{}", String::from_iter(points));
            self.path(&line, INK, "stroke-dasharray=\"3 2\"");
        }
        // Draw later links first, so that the smallest number is on top where numbers overlap.
        for (number, x, y) in places.into_iter().rev() {
            let style = "r=\"8.5\" fill=\"#222\" stroke=\"#fff\"";
            draw!(self, "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" {style}/>");
            self.text(x, y + 4.0, "middle", "#fff", &number.to_string());
        }
    }
}
