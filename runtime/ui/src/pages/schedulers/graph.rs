//! The geometry of a graph of jobs or apps.

use askama::filters::Safe;
use tepui_api::schedulers::Graph;

/// The size of a box, and the distance from one box to the next, in pixels.
const BOX: [usize; 2] = [184, 44];
const PITCH: [usize; 2] = [240, 56];

/// The maximum number of characters of a name that fit into its box.
const NAME_CHARS_MAX: usize = 22;

pub(super) struct Drawing<'a> {
    pub view: &'a Graph,
    /// The group whose apps the graph shows. `None` for jobs.
    pub group: Option<&'a str>,
}

impl Drawing<'_> {
    pub const BOX: [usize; 2] = BOX;

    /// The upper left corner of a box.
    pub fn corner(&self, index: usize) -> [usize; 2] {
        let node = &self.view.nodes[index];
        [node.column * PITCH[0] + 2, node.row * PITCH[1] + 2]
    }

    pub fn size(&self, axis: usize) -> usize {
        let ends = (0..self.view.nodes.len()).map(|index| self.corner(index)[axis] + BOX[axis]);
        let lane = [0, (PITCH[1] - BOX[1]) / 2][axis];
        ends.max().unwrap_or(0) + lane + 2
    }

    /// Draws either the on-success links or all other links, as one SVG path with arrowheads.
    pub fn arrows(&self, on_success: bool) -> Safe<String> {
        let is_wanted = |child: usize| (self.view.nodes[child].after == "after") == on_success;
        let links = self.view.links.iter().filter(|link| is_wanted(link.1));
        let arrows = links.map(|&(parent, child)| {
            let ([x, y], [end, end_y]) = (self.corner(parent), self.corner(child));
            let x = x + BOX[0];
            let y = y + BOX[1] / 2;
            let end_y = end_y + BOX[1] / 2;
            let bend = (PITCH[0] - BOX[0]) / 2;
            let out = x + bend;
            let into = end.saturating_sub(bend);
            let line = if end > x + PITCH[0] {
                // Behind the boxes in between, the arrow would seem to start at one of them.
                let lane = end_y + PITCH[1] / 2;
                let (from, to) = (out + bend, into - bend);
                format!("C{out} {y} {out} {lane} {from} {lane}H{to}C{into} {lane} {into} {end_y}")
            } else {
                format!("C{out} {y} {into} {end_y}")
            };
            format!("M{x} {y}{line} {end} {end_y}m-6 -4l6 4l-6 4")
        });
        Safe(arrows.collect())
    }

    pub fn parents(&self, child: usize) -> String {
        let links = self.view.links.iter().filter(|link| link.1 == child);
        let names = links.map(|link| tepui_api::query::start(&self.view.nodes[link.0].name, 100));
        names.take(10).collect::<Vec<_>>().join(", ")
    }

    /// A node's name as far as it fits into its box.
    pub fn label(&self, index: usize) -> String {
        let name = &self.view.nodes[index].name;
        let name = self
            .group
            .and_then(|group| name.strip_prefix(group))
            .unwrap_or(name);
        let name = name.trim_start_matches('/');
        match name.chars().nth(NAME_CHARS_MAX) {
            None => name.to_string(),
            Some(_) => name.chars().take(NAME_CHARS_MAX - 1).chain(['…']).collect(),
        }
    }
}
