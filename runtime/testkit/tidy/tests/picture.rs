//! Draws the architecture page's picture of all packages, from their manifests.

use crate::packages::{Manifest, built_from, layer, manifests};
use crate::source::workspace;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::{env, fs};

const PICTURE: &str = "core/packages.svg";

/// Fuzz targets are a workspace of their own.
const OUTSIDE: &str = "runtime/fuzz";

const WIDTH: usize = 900;
const MARGIN: usize = 12;
const GAP: usize = 6;
const BOX_HEIGHT: usize = 24;
const CHAR_WIDTH: usize = 8;

/// The directory of each layer, and its role, from the bottom.
const LAYERS: [(&str, &str); 3] = [
    ("core/", "decides, without a clock, a disk or a socket"),
    ("sim/", "drives the core in simulations, and plans capacity"),
    ("runtime/", "drives the core on real hosts"),
];

/// The colour of a box, and what it means.
type Kind = (&'static str, &'static str);

const CLUSTER: Kind = ("#cfe5ff", "the cluster: cargo start");
const TOOLS: Kind = ("#ffe3b3", "tools: also in the release binary");
const OTHER: Kind = ("#ffffff", "not in the binary");

struct Packages {
    texts: BTreeMap<String, String>,
    directories: BTreeMap<String, String>,
}

impl Packages {
    /// One more than the height of the package's highest dependency in the same layer.
    fn height(&self, directory: &str) -> usize {
        let names = Manifest::read(&self.texts[directory]).dependencies;
        let below = names.iter().filter_map(|name| self.directories.get(*name));
        let below = below.filter(|other| layer(other) == layer(directory));
        below.map(|other| self.height(other) + 1).max().unwrap_or(0)
    }

    /// The packages of the binary without its features.
    fn cluster(&self) -> BTreeSet<&str> {
        let binary = Manifest::read(&self.texts["runtime"]);
        let mut found = BTreeSet::from(["runtime"]);
        for name in &binary.dependencies {
            if let Some(directory) = self.directories.get(*name)
                && !binary.optional_dependencies.contains(name)
            {
                found.insert(directory);
                found.extend(built_from(&self.texts, directory));
            }
        }
        found
    }
}

struct Label<'a> {
    text: &'a str,
    tooltip: String,
    kind: Kind,
}

impl Label<'_> {
    fn width(&self) -> usize {
        self.text.len() * CHAR_WIDTH + 2 * GAP
    }
}

/// Draws a centred row of boxes at `top`. Returns the top of the next row.
fn draw_row(svg: &mut String, top: usize, labels: &[Label]) -> usize {
    let width: usize = labels.iter().map(|label| label.width() + GAP).sum();
    if width > WIDTH - 4 * MARGIN {
        let (first, second) = labels.split_at(labels.len() / 2);
        let next = draw_row(svg, top, first);
        return draw_row(svg, next, second);
    }
    let mut left = (WIDTH - width + GAP) / 2;
    for label in labels {
        let width = label.width();
        let tooltip = label.tooltip.replace('&', "&amp;").replace('<', "&lt;");
        writeln!(
            svg,
            "<g transform='translate({left} {top})'><title>{tooltip}</title>\
             <rect width='{width}' height='{BOX_HEIGHT}' rx='4' fill='{}' stroke='#57606a'/>\
             <text x='{}' y='16' text-anchor='middle'>{}</text></g>",
            label.kind.0,
            width / 2,
            label.text
        )
        .unwrap();
        left += width + GAP;
    }
    top + BOX_HEIGHT + GAP
}

fn draw(packages: &Packages) -> String {
    let cluster = packages.cluster();
    let shipped = built_from(&packages.texts, "runtime");
    let mut layers: [BTreeMap<usize, Vec<Label>>; 3] = Default::default();
    for (directory, text) in &packages.texts {
        let manifest = Manifest::read(text);
        let kind = if cluster.contains(directory.as_str()) {
            CLUSTER
        } else if shipped.contains(directory.as_str()) {
            TOOLS
        } else {
            OTHER
        };
        let label = Label {
            text: directory
                .split_once('/')
                .map_or(directory, |(_, rest)| rest),
            tooltip: format!("{}: {}", manifest.name, manifest.description),
            kind,
        };
        let row = layers[layer(directory)].entry(packages.height(directory));
        row.or_default().push(label);
    }

    let mut svg = String::new();
    let mut top = MARGIN;
    for (rows, (directory, role)) in layers.iter().zip(LAYERS).rev() {
        let mut boxes = String::new();
        let mut bottom = top + BOX_HEIGHT + GAP;
        for labels in rows.values().rev() {
            bottom = draw_row(&mut boxes, bottom, labels);
        }
        writeln!(
            svg,
            "<rect x='{MARGIN}' y='{top}' width='{}' height='{}' rx='6' fill='#f0f2f4'/>\
             <text x='{}' y='{}'><tspan font-weight='bold'>{directory}</tspan> {role}</text>\n\
             {boxes}",
            WIDTH - 2 * MARGIN,
            bottom + GAP - top,
            2 * MARGIN,
            top + 20
        )
        .unwrap();
        top = bottom + GAP + MARGIN;
    }
    let legend = [CLUSTER, TOOLS, OTHER].map(|kind| Label {
        text: kind.1,
        tooltip: kind.1.to_owned(),
        kind,
    });
    let height = draw_row(&mut svg, top, &legend) + GAP;
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH}' height='{height}' \
         viewBox='0 0 {WIDTH} {height}' font-family='monospace' font-size='13' fill='#1f2328'>\n\
         <rect width='100%' height='100%' fill='#ffffff'/>\n{svg}</svg>\n"
    )
}

#[test]
fn the_picture_shows_all_packages() {
    let mut texts = manifests();
    texts.remove(OUTSIDE);
    let directories = texts
        .iter()
        .map(|(directory, text)| (Manifest::read(text).name.to_owned(), directory.clone()))
        .collect();
    let svg = draw(&Packages { texts, directories });
    let path = workspace().join(PICTURE);
    if env::var_os("TEPUI_REWRITE").is_some() {
        fs::write(&path, &svg).unwrap();
    }
    assert!(
        fs::read_to_string(path).is_ok_and(|stored| stored == svg),
        "{PICTURE} is outdated: run `TEPUI_REWRITE=1 cargo tests -p tidy picture`"
    );
}
