//! The charts that reports contain.

use tepui_render::{Curve, Curves, Groups, Plot, Row, Shape, Stacks, Tone};

/// A plot in a report, with its file name and a one-sentence explanation.
#[derive(Clone, Debug)]
pub struct Figure {
    /// The name of the picture's file, without the extension.
    pub name: String,
    /// One sentence that says what the picture shows.
    pub reading: String,
    /// What to draw.
    pub plot: Plot,
}

impl Figure {
    /// Creates a figure. `labels` contains the title, the label of the horizontal axis, and the
    /// label of the vertical axis.
    pub(super) fn new(name: &str, reading: String, labels: [&str; 3], shape: Shape) -> Figure {
        let [title, x, y] = labels.map(str::to_owned);
        Figure {
            name: name.to_owned(),
            reading,
            plot: Plot { title, x, y, shape },
        }
    }
}

pub(super) fn row(name: &str, values: impl IntoIterator<Item = f64>) -> Row {
    Row {
        name: name.to_owned(),
        values: values.into_iter().collect(),
    }
}

/// A grouped bar chart: each row has one bar for each of `kinds`, side by side.
pub(super) fn groups(kinds: &[&str], rows: impl Iterator<Item = Row>, decimals: usize) -> Shape {
    Shape::Groups(Groups {
        kinds: kinds.iter().copied().map(str::to_owned).collect(),
        rows: rows.collect(),
        decimals,
    })
}

/// A stacked bar chart of counts: each row is one bar, with a segment for each of `kinds`.
pub(super) fn stacks(kinds: &[&str], tones: &[Tone], rows: impl Iterator<Item = Row>) -> Shape {
    Shape::Stacks(Stacks {
        kinds: kinds.iter().copied().map(str::to_owned).collect(),
        rows: rows.collect(),
        decimals: 0,
        shares: false,
        tones: tones.to_vec(),
    })
}

/// A line chart with one line for each named series. The vertical axis begins at 0.
pub(super) fn lines(all: impl IntoIterator<Item = (String, Vec<(f64, f64)>)>) -> Shape {
    let curves = all
        .into_iter()
        .zip(0..)
        .map(|((name, points), color)| Curve {
            name,
            color,
            points,
            band: Vec::new(),
        });
    Shape::Curves(Curves {
        curves: curves.collect(),
        from_zero: true,
        guide: None,
    })
}
