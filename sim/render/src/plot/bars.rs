//! Horizontal bars: several bars for each name, or one bar that consists of several parts.

use super::sheet::{
    Axis, INK, MUTED, ON_DARK, ON_LIGHT, SMALL, Sheet, Side, TEXT, shortened, width_of,
};
use super::{COLORS, Plot};
use crate::table::Cell;
use plotters::style::RGBColor;

/// The maximum width of the column of names to the left of the bars.
const NAME_WIDTH_MAX: f64 = 330.0;

/// A name and its values.
#[derive(Clone, Debug)]
pub struct Row {
    /// The label to the left of the row.
    pub name: String,
    /// The lengths of the bars, or of the parts of the bar. They must not be negative.
    pub values: Vec<f64>,
}

/// Bars side by side: each row has one bar of each kind.
#[derive(Clone, Debug)]
pub struct Groups {
    /// The names of the bars in each row. If there are several, the plot has a legend.
    pub kinds: Vec<String>,
    /// The rows, from top to bottom.
    pub rows: Vec<Row>,
    /// Decimal places of the values that are shown.
    pub decimals: usize,
}

/// One bar for each row. Each bar consists of several parts.
#[derive(Clone, Debug)]
pub struct Stacks {
    /// The name of each part that the bars are divided into.
    pub kinds: Vec<String>,
    /// The rows, from top to bottom.
    pub rows: Vec<Row>,
    /// Decimal places of the values that are shown.
    pub decimals: usize,
    /// Whether all bars are scaled to the same length, so that their parts show percentages.
    pub shares: bool,
    /// The tone of each part. If empty, each part has its own colour.
    pub tones: Vec<Tone>,
}

/// Whether a part of a bar represents something good or bad, which determines its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// Neither good nor bad.
    Neutral,
    /// Good, drawn in green.
    Good,
    /// Bad, drawn in red.
    Bad,
}

impl Tone {
    const fn color(self) -> RGBColor {
        match self {
            Tone::Neutral => COLORS[0],
            Tone::Good => COLORS[2],
            Tone::Bad => COLORS[5],
        }
    }
}

impl Stacks {
    fn color(&self, kind: usize) -> RGBColor {
        let tone = self.tones.get(kind).copied();
        tone.map_or(COLORS[kind % COLORS.len()], Tone::color)
    }
}

/// The parts of a plot that both kinds of bars have in common: a legend, names, and an axis.
struct Frame {
    sheet: Sheet,
    /// The top of the first row, below its name if names are above the bars.
    top: f64,
    /// The distance between rows.
    row_height: f64,
    axis: Axis,
}

/// The layout settings for drawing the bars of one plot.
#[derive(Clone, Copy)]
struct Look {
    /// Whether the plot is for narrow screens. Then names are above the bars, not to the left of
    /// them.
    narrow: bool,
    /// The height of one row of the plot, not counting the space for the row's name.
    row_height: f64,
    /// The largest value that any bar shows.
    high: f64,
    /// Whether all values are whole numbers.
    counts: bool,
}

/// The height of a name above its bars.
const NAME_HEIGHT: f64 = 20.0;

fn frame(plot: &Plot, names: &[(String, RGBColor)], rows: &[Row], look: Look) -> Frame {
    let (mut sheet, mut top) = match look.narrow {
        true => Sheet::narrow(plot),
        false => {
            let top = if plot.y.is_empty() { 46.0 } else { 66.0 };
            (Sheet::new(plot, 0.0), top)
        }
    };
    if names.len() > 1 {
        top = sheet.legend(names, top);
    } else {
        top -= 6.0;
    }
    let wide = rows
        .iter()
        .map(|row| width_of(&row.name, TEXT))
        .fold(0.0_f64, f64::max)
        .min(NAME_WIDTH_MAX);
    let (left, above) = match look.narrow {
        true => (16.0, NAME_HEIGHT),
        false => (16.0 + wide + 10.0, 0.0),
    };
    let row_height = look.row_height + above;
    let bottom = top + rows.len() as f64 * row_height;
    sheet.height = bottom + 48.0;
    let values = (0.0, look.high);
    let places = (left, sheet.width - 76.0);
    let axis = match look.counts {
        true => Axis::counts(values, places),
        false => Axis::round(values, places),
    };
    sheet.columns(&axis, top, bottom, &plot.x);
    for (index, row) in rows.iter().enumerate() {
        let y = top + index as f64 * row_height;
        if look.narrow {
            let name = shortened(&row.name, TEXT, sheet.width - left - 8.0);
            sheet.text(
                &name,
                (left + 4.0, y + above / 2.0 + 2.0),
                Side::Left,
                TEXT,
                INK,
            );
        } else {
            let name = shortened(&row.name, TEXT, wide + 1.0);
            let middle = y + row_height / 2.0;
            sheet.text(&name, (left - 8.0, middle), Side::Right, TEXT, INK);
        }
    }
    sheet.line((left, top), (left, bottom), MUTED, 1.0);
    Frame {
        sheet,
        top: top + above,
        row_height,
        axis,
    }
}

/// Black or white, whichever is easier to read on the background `color`.
fn on(color: RGBColor) -> RGBColor {
    let RGBColor(red, green, blue) = color;
    let light = 299 * u32::from(red) + 587 * u32::from(green) + 114 * u32::from(blue);
    if light > 128_000 { ON_LIGHT } else { ON_DARK }
}

impl Groups {
    pub(super) fn sheet(&self, plot: &Plot, narrow: bool) -> Sheet {
        const BAR: f64 = 18.0;
        let values = self.rows.iter().flat_map(|row| row.values.iter().copied());
        let high = values.fold(0.0, f64::max);
        let colors = COLORS.iter().cycle().copied();
        let names: Vec<_> = self.kinds.iter().cloned().zip(colors).collect();
        let look = Look {
            narrow,
            row_height: self.kinds.len() as f64 * BAR + 9.0,
            high,
            counts: self.decimals == 0,
        };
        let Frame {
            mut sheet,
            top,
            row_height,
            axis,
        } = frame(plot, &names, &self.rows, look);
        for (index, row) in self.rows.iter().enumerate() {
            let y = top + index as f64 * row_height + 4.5;
            for (kind, value) in row.values.iter().enumerate() {
                let from = (axis.from, y + kind as f64 * BAR);
                let to = (axis.at(*value), from.1 + BAR - 1.5);
                sheet.rectangle(from, to, COLORS[kind % COLORS.len()]);
                let text = Cell::number(*value, self.decimals).shown();
                let tip = [row.name.as_str(), &self.kinds[kind], &text];
                sheet.tip((axis.from, from.1), (axis.to, to.1), &tip);
                let at = (to.0 + 5.0, from.1 + BAR / 2.0 - 0.5);
                sheet.text(&text, at, Side::Left, SMALL, INK);
            }
        }
        sheet
    }
}

impl Stacks {
    pub(super) fn sheet(&self, plot: &Plot, narrow: bool) -> Sheet {
        const BAR: f64 = 22.0;
        let sums: Vec<f64> = self
            .rows
            .iter()
            .map(|row| row.values.iter().sum())
            .collect();
        let high = match self.shares {
            true => 100.0,
            false => sums.iter().copied().fold(0.0, f64::max),
        };
        let kinds = self.kinds.iter().enumerate();
        let names: Vec<_> = kinds
            .map(|(kind, name)| (name.clone(), self.color(kind)))
            .collect();
        let look = Look {
            narrow,
            row_height: BAR + 8.0,
            high,
            counts: self.decimals == 0 && !self.shares,
        };
        let Frame {
            mut sheet,
            top,
            row_height,
            axis,
        } = frame(plot, &names, &self.rows, look);
        for (index, (row, sum)) in self.rows.iter().zip(&sums).enumerate() {
            let y = top + index as f64 * row_height + 4.0;
            let scale = if self.shares && *sum > 0.0 {
                100.0 / sum
            } else {
                1.0
            };
            let mut before = 0.0;
            for (kind, value) in row.values.iter().enumerate() {
                let color = self.color(kind);
                let from = axis.at(before);
                let to = axis.at(before + value * scale);
                before += value * scale;
                if to - from < 0.5 {
                    continue;
                }
                sheet.rectangle((from, y), (to, y + BAR), color);
                sheet.line((to, y), (to, y + BAR), ON_DARK, 0.5);
                let text = Cell::number(*value, self.decimals).shown();
                let tip = [row.name.as_str(), &self.kinds[kind], &text];
                sheet.tip((from, y), (to, y + BAR), &tip);
                if width_of(&text, SMALL) + 6.0 < to - from {
                    let at = (f64::midpoint(from, to), y + BAR / 2.0);
                    sheet.text(&text, at, Side::Middle, SMALL, on(color));
                }
            }
            let text = Cell::number(*sum, self.decimals).shown();
            let at = (axis.at(before) + 6.0, y + BAR / 2.0);
            sheet.text(&text, at, Side::Left, SMALL, INK);
        }
        sheet
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Shape, sheet};
    use super::*;

    fn rows() -> Vec<Row> {
        let row = |name: &str, values: [f64; 3]| Row {
            name: name.into(),
            values: values.to_vec(),
        };
        vec![
            row("a", [1.0, 0.0, 5000.0]),
            row(&"a name that goes on and on ".repeat(4), [0.0, 0.0, 0.0]),
            row("b", [1200.0, 900.0, 1.0]),
        ]
    }

    fn plot(shape: Shape) -> Plot {
        Plot {
            title: "What fits".into(),
            x: "tasks".into(),
            y: String::new(),
            shape,
        }
    }

    fn kinds() -> Vec<String> {
        ["really", "by the totals", "by the moon"]
            .map(String::from)
            .to_vec()
    }

    #[test]
    fn bars_and_their_values_have_room() {
        let groups = Groups {
            kinds: kinds(),
            rows: rows(),
            decimals: 0,
        };
        let plot = plot(Shape::Groups(groups.clone()));
        for narrow in [false, true] {
            sheet::tests::check(&groups.sheet(&plot, narrow));
        }
        let svg = plot.svg().unwrap();
        assert!(svg.contains("5,000") && svg.contains("by the totals"));
        // The plot is drawn twice. A page shows one of the two pictures, depending on the width of
        // the screen.
        assert_eq!(svg.matches("<svg class=").count(), 2);
    }

    #[test]
    fn parts_add_up() {
        for shares in [false, true] {
            let stacks = Stacks {
                kinds: kinds(),
                rows: rows(),
                decimals: 1,
                shares,
                tones: Vec::new(),
            };
            let plot = plot(Shape::Stacks(stacks.clone()));
            for narrow in [false, true] {
                sheet::tests::check(&stacks.sheet(&plot, narrow));
            }
            assert!(plot.svg().unwrap().contains("2,101.0"));
        }
    }
}
