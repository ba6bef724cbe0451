//! Plots. Each plot is laid out once, and then rendered as SVG for pages or as PNG for other uses.

mod bars;
mod curves;
mod dashes;
mod heat;
mod log;
mod sheet;
mod spread;

pub use bars::{Groups, Row, Stacks, Tone};
pub use curves::{Curve, Curves};
pub use heat::Heat;
pub use log::Series;
pub use spread::{Spread, Spreading};

use plotters::coord::Shift;
use plotters::prelude::{
    BitMapBackend, DrawingArea, DrawingBackend, IntoDrawingArea, RGBColor, SVGBackend, WHITE,
};
use sheet::Sheet;
use std::error::Error;
use std::path::Path;

const FONT: &str = "sans-serif";

/// Colours that readers with colour blindness can distinguish (Okabe and Ito).
const COLORS: [RGBColor; 7] = [
    RGBColor(0, 114, 178),
    RGBColor(230, 159, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(86, 180, 233),
    RGBColor(213, 94, 0),
    RGBColor(90, 90, 90),
];

/// The kind of a plot, with the data to draw.
#[derive(Clone, Debug)]
pub enum Shape {
    /// Lines over two logarithmic axes.
    Lines(Vec<Series>),
    /// One bar for each name, over a logarithmic axis.
    Bars(Vec<(String, f64)>),
    /// Like `Bars`, but each bar starts at 1, so that a ratio below 1 points to the left.
    Ratios(Vec<(String, f64)>),
    /// Lines over linear axes, with their names at their ends.
    Curves(Curves),
    /// Bars side by side.
    Groups(Groups),
    /// Stacked bars: each bar is divided into several segments.
    Stacks(Stacks),
    /// A plot that shows how values are distributed.
    Spread(Spread),
    /// A heat map: a grid of coloured cells.
    Heat(Heat),
}

/// A plot that can be written as SVG or PNG.
#[derive(Clone, Debug)]
pub struct Plot {
    /// The title above the plot.
    pub title: String,
    /// The label under the horizontal axis.
    pub x: String,
    /// The label beside or over the vertical axis.
    pub y: String,
    /// The kind of plot, with the data to draw.
    pub shape: Shape,
}

type Drawn = Result<(), Box<dyn Error + Send + Sync>>;

impl Plot {
    /// Renders the plot as SVG, to be embedded in a page. Bars are drawn a second time for narrow
    /// screens, and the page shows one of the two pictures.
    ///
    /// # Errors
    /// If there is nothing to draw, or the drawing library fails.
    pub fn svg(&self) -> Result<String, Box<dyn Error + Send + Sync>> {
        let (size, sheet) = self.lay_out(false);
        let svg = self.svg_of(size, sheet)?;
        if !matches!(self.shape, Shape::Groups(_) | Shape::Stacks(_)) {
            return Ok(svg);
        }
        let (size, sheet) = self.lay_out(true);
        let narrow = self.svg_of(size, sheet)?;
        let class =
            |svg: &str, class: &str| svg.replacen("<svg ", &format!("<svg class=\"{class}\" "), 1);
        Ok(class(&svg, "broad") + &class(&narrow, "narrow"))
    }

    fn svg_of(
        &self,
        size: (u32, u32),
        sheet: Option<Sheet>,
    ) -> Result<String, Box<dyn Error + Send + Sync>> {
        let mut text = String::new();
        let area = SVGBackend::with_string(&mut text, size).into_drawing_area();
        let tips = sheet.as_ref().map_or_else(String::new, Sheet::tips);
        self.draw(&area, sheet)?;
        drop(area);
        // Add the tooltips at the end of the SVG. Browsers show them while the pointer is over a
        // bar or a cell.
        Ok(text.replace("</svg>", &format!("{tips}</svg>")))
    }

    /// Renders the plot as a PNG file.
    ///
    /// # Errors
    /// When there is nothing to draw or the file cannot be written.
    pub fn png(&self, path: &Path) -> Drawn {
        let (size, sheet) = self.lay_out(false);
        self.draw(&BitMapBackend::new(path, size).into_drawing_area(), sheet)
    }

    /// Returns the size of the plot in pixels, and its drawing primitives. The sheet is `None` for
    /// plots that the `plotters` crate lays out itself.
    fn lay_out(&self, narrow: bool) -> ((u32, u32), Option<Sheet>) {
        sheet::register_fonts();
        let sheet = match &self.shape {
            Shape::Lines(_) | Shape::Bars(_) | Shape::Ratios(_) => return (log::SIZE, None),
            Shape::Curves(curves) => curves.sheet(self),
            Shape::Groups(groups) => groups.sheet(self, narrow),
            Shape::Stacks(stacks) => stacks.sheet(self, narrow),
            Shape::Spread(spread) => spread.sheet(self),
            Shape::Heat(heat) => heat.sheet(self),
        };
        (sheet.pixels(), Some(sheet))
    }

    fn draw<B: DrawingBackend>(&self, area: &DrawingArea<B, Shift>, sheet: Option<Sheet>) -> Drawn
    where
        B::ErrorType: Send + Sync + 'static,
    {
        area.fill(&WHITE)?;
        match (&self.shape, sheet) {
            (Shape::Lines(series), _) => self.draw_lines(area, series)?,
            (Shape::Bars(bars), _) => self.draw_bars(area, bars, None)?,
            (Shape::Ratios(bars), _) => self.draw_bars(area, bars, Some(1.0))?,
            (_, Some(sheet)) => sheet.render(area)?,
            (_, None) => return Err("nothing is laid out".into()),
        }
        area.present()?;
        Ok(())
    }
}
