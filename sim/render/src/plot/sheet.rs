//! The layout of a plot: drawing primitives (marks) and their positions. One layout unit is two
//! pixels.

use super::dashes::dashes;
use super::{Drawn, FONT, Plot};
use crate::html::escape;
use crate::table::Cell;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};
use plotters::style::{FontStyle, register_font};
use std::fmt::Write as _;
use std::sync::Once;

/// The width of plots, except for those that are drawn again for narrow screens.
pub(super) const WIDTH: f64 = 900.0;

/// The width of a plot for narrow screens.
pub(super) const NARROW: f64 = 400.0;

/// Pixels per unit. Pictures have more pixels than they need, so that they stay sharp when they are
/// enlarged.
const SCALE: f64 = 2.0;

/// The colour of important text and lines. Pages replace it by a light colour in dark mode.
pub(super) const INK: RGBColor = RGBColor(31, 31, 31);
/// The colour of less important text and lines, such as the labels of axes.
pub(super) const MUTED: RGBColor = RGBColor(95, 95, 95);
/// The colour of grid lines.
pub(super) const GRID: RGBColor = RGBColor(222, 222, 222);
/// The colour of text inside dark bars and cells. Unlike [`INK`], it stays the same in dark mode.
pub(super) const ON_DARK: RGBColor = RGBColor(254, 254, 254);
/// The colour of text inside light bars and cells.
pub(super) const ON_LIGHT: RGBColor = RGBColor(30, 30, 31);

/// The font sizes of a plot's title and of its ordinary text.
pub(super) const TITLE: f64 = 19.0;
pub(super) const TEXT: f64 = 15.0;
/// The size of text inside bars.
pub(super) const SMALL: f64 = 13.5;

/// The horizontal alignment of a label, relative to its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Left,
    Middle,
    Right,
}

/// A drawing primitive.
#[derive(Clone, Debug)]
pub(super) enum Mark {
    Line {
        points: Vec<(f64, f64)>,
        color: RGBColor,
        width: f64,
        dashed: bool,
    },
    Area {
        corners: Vec<(f64, f64)>,
        color: RGBColor,
    },
    Box {
        from: (f64, f64),
        to: (f64, f64),
        color: RGBColor,
    },
    Dot {
        at: (f64, f64),
        radius: f64,
        color: RGBColor,
    },
    /// The vertical middle of the text is at `at`.
    Text {
        text: String,
        at: (f64, f64),
        side: Side,
        size: f64,
        color: RGBColor,
    },
}

/// The drawing primitives of one plot.
#[derive(Clone, Debug)]
pub(super) struct Sheet {
    pub(super) width: f64,
    pub(super) height: f64,
    pub(super) marks: Vec<Mark>,
    tips: Vec<Tip>,
}

/// A tooltip for the rectangle between two corners.
#[derive(Clone, Debug)]
struct Tip {
    from: (f64, f64),
    to: (f64, f64),
    text: String,
}

/// Registers the one font that is used to measure and to draw.
pub(super) fn register_fonts() {
    static FONTS: Once = Once::new();
    FONTS.call_once(|| {
        // The font is compiled into the binary, so a failure here is a bug. Registering the same
        // bytes twice would be harmless.
        assert!(register_font(FONT, FontStyle::Normal, dejavu::sans::regular()).is_ok());
    });
}

/// The width of `text`, in layout units.
pub(super) fn width_of(text: &str, size: f64) -> f64 {
    register_fonts();
    let size = size * SCALE;
    match (FONT, size).into_font().box_size(text) {
        Ok((width, _)) => f64::from(width) / SCALE,
        // If the font cannot be loaded, estimate the width: a letter is about 0.6 times as wide as
        // high.
        Err(_) => 0.6 * size / SCALE * text.chars().count() as f64,
    }
}

/// Returns the text, cut off at the end if it is wider than `width`.
pub(super) fn shortened(text: &str, size: f64, width: f64) -> String {
    if width_of(text, size) <= width {
        return text.to_owned();
    }
    let mut kept: Vec<char> = text.chars().collect();
    while kept.pop().is_some() {
        let short = kept.iter().collect::<String>() + "…";
        if width_of(&short, size) <= width {
            return short;
        }
    }
    String::new()
}

/// Breaks a text into lines of this width. A word that is too long is cut off.
fn lines(text: &str, size: f64, width: f64) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let longer = lines.last().map(|line| format!("{line} {word}"));
        match longer.filter(|line| width_of(line, size) <= width) {
            Some(line) => *lines.last_mut().expect("the list is not empty") = line,
            None => lines.push(shortened(word, size, width)),
        }
    }
    lines
}

impl Sheet {
    /// An empty sheet with the plot's title on top, and below it the label of the vertical axis.
    pub(super) fn new(plot: &Plot, height: f64) -> Sheet {
        let mut sheet = Sheet::empty(WIDTH, height);
        let title = shortened(&plot.title, TITLE, WIDTH - 32.0);
        sheet.text(&title, (16.0, 22.0), Side::Left, TITLE, INK);
        let y = shortened(&plot.y, TEXT, WIDTH - 32.0);
        sheet.text(&y, (16.0, 44.0), Side::Left, TEXT, MUTED);
        sheet
    }

    /// Like [`Sheet::new`], but for narrow screens: the title is wrapped onto as many lines as it
    /// needs. Also returns the vertical position below the title.
    pub(super) fn narrow(plot: &Plot) -> (Sheet, f64) {
        let mut sheet = Sheet::empty(NARROW, 0.0);
        let mut top = 0.0;
        for (text, size, color) in [(&plot.title, TITLE, INK), (&plot.y, TEXT, MUTED)] {
            for line in lines(text, size, NARROW - 32.0) {
                top += 22.0;
                sheet.text(&line, (16.0, top), Side::Left, size, color);
            }
        }
        (sheet, top + 24.0)
    }

    fn empty(width: f64, height: f64) -> Sheet {
        Sheet {
            width,
            height,
            marks: Vec::new(),
            tips: Vec::new(),
        }
    }

    pub(super) fn text(
        &mut self,
        text: &str,
        at: (f64, f64),
        side: Side,
        size: f64,
        color: RGBColor,
    ) {
        if text.is_empty() {
            return;
        }
        self.marks.push(Mark::Text {
            text: text.to_owned(),
            at,
            side,
            size,
            color,
        });
    }

    /// Adds a tooltip for the area between two corners.
    pub(super) fn tip(&mut self, from: (f64, f64), to: (f64, f64), words: &[&str]) {
        let words = words.iter().copied().filter(|word| !word.is_empty());
        self.tips.push(Tip {
            from,
            to,
            text: words.collect::<Vec<_>>().join(": "),
        });
    }

    /// The tooltips as a part of an SVG picture.
    pub(super) fn tips(&self) -> String {
        let mut svg = String::new();
        for Tip { from, to, text } in &self.tips {
            let [x, y, right, bottom] = [from.0, from.1, to.0, to.1].map(|at| at * SCALE);
            let _ = writeln!(
                svg,
                "<rect x=\"{x:.0}\" y=\"{y:.0}\" width=\"{:.0}\" height=\"{:.0}\" opacity=\"0\">\
                 <title>{}</title></rect>",
                right - x,
                bottom - y,
                escape(text)
            );
        }
        svg
    }

    pub(super) fn line(&mut self, from: (f64, f64), to: (f64, f64), color: RGBColor, width: f64) {
        self.marks.push(Mark::Line {
            points: vec![from, to],
            color,
            width,
            dashed: false,
        });
    }

    pub(super) fn rectangle(&mut self, from: (f64, f64), to: (f64, f64), color: RGBColor) {
        self.marks.push(Mark::Box { from, to, color });
    }

    /// Draws a legend: coloured squares with names, from left to right, on as many lines as needed.
    /// Returns the position below it.
    pub(super) fn legend(&mut self, names: &[(String, RGBColor)], top: f64) -> f64 {
        let mut x = 16.0;
        let mut y = top;
        for (name, color) in names {
            let wide = 20.0 + width_of(name, TEXT) + 22.0;
            if x > 16.0 && x + wide > self.width {
                (x, y) = (16.0, y + 20.0);
            }
            self.rectangle((x, y - 6.0), (x + 12.0, y + 6.0), *color);
            self.text(name, (x + 18.0, y), Side::Left, TEXT, INK);
            x += wide;
        }
        y + 18.0
    }

    /// Draws a vertical line for each tick of a horizontal axis, with the value below it.
    pub(super) fn columns(&mut self, axis: &Axis, top: f64, bottom: f64, name: &str) {
        let mut free_from = f64::NEG_INFINITY;
        for value in axis.ticks() {
            let x = axis.at(value);
            self.line((x, top), (x, bottom), GRID, 1.0);
            let text = axis.text(value);
            let half = width_of(&text, TEXT) / 2.0;
            // On a narrow plot, not all values fit, so some are left out.
            if x - half > free_from {
                self.text(&text, (x, bottom + 13.0), Side::Middle, TEXT, MUTED);
                free_from = x + half + 6.0;
            }
        }
        let middle = f64::midpoint(axis.from, axis.to);
        let half = (middle - 8.0).min(self.width - 8.0 - middle);
        let name = shortened(name, TEXT, 2.0 * half);
        self.text(&name, (middle, bottom + 33.0), Side::Middle, TEXT, MUTED);
    }

    /// The size in pixels.
    pub(super) fn pixels(&self) -> (u32, u32) {
        let [width, height] = [self.width, self.height].map(|size| (size * SCALE).ceil() as u32);
        (width, height)
    }

    /// Draws all marks.
    pub(super) fn render<B: DrawingBackend>(&self, area: &DrawingArea<B, Shift>) -> Drawn
    where
        B::ErrorType: Send + Sync + 'static,
    {
        let px = |value: f64| (value * SCALE).round() as i32;
        let at = |(x, y): (f64, f64)| (px(x), px(y));
        for mark in &self.marks {
            match mark {
                Mark::Line {
                    points,
                    color,
                    width,
                    dashed,
                } => {
                    let points: Vec<_> = points.iter().map(|point| at(*point)).collect();
                    let style = color.stroke_width(px(*width) as u32);
                    for path in if *dashed {
                        dashes(&points)
                    } else {
                        vec![points]
                    } {
                        area.draw(&PathElement::new(path, style))?;
                    }
                }
                Mark::Area { corners, color } => {
                    let corners: Vec<_> = corners.iter().map(|corner| at(*corner)).collect();
                    area.draw(&Polygon::new(corners, color.mix(0.14)))?;
                }
                Mark::Box { from, to, color } => {
                    area.draw(&Rectangle::new([at(*from), at(*to)], color.filled()))?;
                }
                Mark::Dot {
                    at: middle,
                    radius,
                    color,
                } => area.draw(&Circle::new(at(*middle), px(*radius), color.filled()))?,
                Mark::Text {
                    text,
                    at: place,
                    side,
                    size,
                    color,
                } => {
                    let side = match side {
                        Side::Left => HPos::Left,
                        Side::Middle => HPos::Center,
                        Side::Right => HPos::Right,
                    };
                    let style = TextStyle::from((FONT, size * SCALE))
                        .color(color)
                        .pos(Pos::new(side, VPos::Center));
                    area.draw(&Text::new(text.as_str(), at(*place), style))?;
                }
            }
        }
        Ok(())
    }
}

/// A linear axis.
#[derive(Clone, Copy, Debug)]
pub(super) struct Axis {
    /// The values at the two ends of the axis.
    pub(super) low: f64,
    pub(super) high: f64,
    /// The positions of the two ends of the axis.
    pub(super) from: f64,
    pub(super) to: f64,
    /// The smallest distance between two values that are marked on the axis: 1 for counts.
    pub(super) step_min: f64,
}

impl Axis {
    /// An axis that begins and ends at round numbers, and includes `low` and `high`.
    pub(super) fn round(values: (f64, f64), places: (f64, f64)) -> Axis {
        Axis::with_steps(values, places, 0.0)
    }

    /// An axis for counts, on which only whole numbers are marked.
    pub(super) fn counts(values: (f64, f64), places: (f64, f64)) -> Axis {
        let (low, high) = values;
        let low = if low == high {
            (low - 1.0).max(0.0)
        } else {
            low
        };
        Axis::with_steps((low, high), places, 1.0)
    }

    fn with_steps(values: (f64, f64), places: (f64, f64), step_min: f64) -> Axis {
        let (low, high) = values;
        let (from, to) = places;
        let high = if high > low { high } else { low + 1.0 };
        let step = step((high - low) / 5.0).max(step_min);
        Axis {
            low: (low / step).floor() * step,
            high: (high / step).ceil() * step,
            from,
            to,
            step_min,
        }
    }

    /// Where a value is drawn.
    pub(super) fn at(&self, value: f64) -> f64 {
        let share = (value - self.low) / (self.high - self.low);
        self.from + share * (self.to - self.from)
    }

    fn step(&self) -> f64 {
        step((self.high - self.low) / 5.0).max(self.step_min)
    }

    /// The round values that are marked on the axis.
    pub(super) fn ticks(&self) -> Vec<f64> {
        let step = self.step();
        let first = (self.low / step - 1e-9).ceil() as i64;
        let last = (self.high / step + 1e-9).floor() as i64;
        (first..=last).map(|tick| tick as f64 * step).collect()
    }

    /// The text of a value that is marked on the axis.
    pub(super) fn text(&self, value: f64) -> String {
        let decimals = (-self.step().log10().floor()).max(0.0) as usize;
        Cell::number(value, decimals).shown()
    }
}

/// The smallest number that is 1, 2 or 5 times a power of ten and not less than `least`.
fn step(least: f64) -> f64 {
    let power = 10_f64.powf(least.log10().floor());
    let times = [1.0, 2.0, 5.0, 10.0];
    let times = times.into_iter().find(|t| t * power >= least * 0.999_999);
    power * times.unwrap_or(10.0)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Panics if a label extends beyond the sheet, or overlaps another label.
    pub(in super::super) fn check(sheet: &Sheet) {
        let mut boxes: Vec<(&str, [f64; 4])> = Vec::new();
        for mark in &sheet.marks {
            let Mark::Text {
                text,
                at,
                side,
                size,
                ..
            } = mark
            else {
                continue;
            };
            let wide = width_of(text, *size);
            let left = match side {
                Side::Left => at.0,
                Side::Middle => at.0 - wide / 2.0,
                Side::Right => at.0 - wide,
            };
            // The height of a letter is about 0.8 times the font size.
            let own = [left, at.1 - 0.4 * size, left + wide, at.1 + 0.4 * size];
            let inside =
                own[0] >= 0.0 && own[1] >= 0.0 && own[2] <= sheet.width && own[3] <= sheet.height;
            assert!(inside, "{text:?} is cut off: {own:?}");
            for (other, place) in &boxes {
                let apart = own[0] >= place[2]
                    || own[2] <= place[0]
                    || own[1] >= place[3]
                    || own[3] <= place[1];
                assert!(apart, "{text:?} {own:?} lies over {other:?} {place:?}");
            }
            boxes.push((text, own));
        }
    }

    #[test]
    fn axes_have_round_values() {
        let axis = Axis::round((3.0, 97.0), (0.0, 100.0));
        assert_eq!((axis.low, axis.high), (0.0, 100.0));
        assert_eq!(axis.ticks(), [0.0, 20.0, 40.0, 60.0, 80.0, 100.0]);
        assert_eq!(axis.text(20.0), "20");
        assert!((axis.at(50.0) - 50.0).abs() < 1e-9);
        let axis = Axis::round((0.0, 0.3), (0.0, 1.0));
        assert_eq!(axis.text(axis.ticks()[1]), "0.1");
        let axis = Axis::round((5.0, 5.0), (0.0, 1.0));
        assert!(axis.ticks().len() > 2);
        let axis = Axis::counts((60.0, 60.0), (0.0, 1.0));
        assert_eq!(axis.ticks(), [59.0, 60.0]);
        assert_eq!(axis.text(60.0), "60");
    }

    #[test]
    fn text_is_cut_to_what_there_is_room_for() {
        assert_eq!(shortened("short", TEXT, 500.0), "short");
        let cut = shortened("a very long name of something", TEXT, 60.0);
        assert!(cut.ends_with('…') && width_of(&cut, TEXT) <= 60.0);
    }
}
