//! Line and bar charts with logarithmic axes.

use super::{COLORS, Drawn, FONT, Plot};
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

/// The size of these plots, in pixels.
pub(super) const SIZE: (u32, u32) = (900, 480);

/// One line: its name and its points.
#[derive(Clone, Debug)]
pub struct Series {
    /// The name of the series, as shown in the legend.
    pub name: String,
    /// The points from left to right. All values must be above 0.
    pub points: Vec<(f64, f64)>,
}

impl Plot {
    pub(super) fn draw_lines<B: DrawingBackend>(
        &self,
        area: &DrawingArea<B, Shift>,
        series: &[Series],
    ) -> Drawn
    where
        B::ErrorType: Send + Sync + 'static,
    {
        let points = || series.iter().flat_map(|s| s.points.iter().copied());
        let x = range(points().map(|p| p.0))?;
        let y = range(points().map(|p| p.1))?;
        let mut chart = ChartBuilder::on(area)
            .caption(&self.title, (FONT, 22))
            .margin(12)
            .x_label_area_size(44)
            .y_label_area_size(80)
            .build_cartesian_2d((x.0..x.1).log_scale(), (y.0..y.1).log_scale())?;
        chart
            .configure_mesh()
            .x_desc(&self.x)
            .y_desc(&self.y)
            .label_style((FONT, 14))
            .axis_desc_style((FONT, 15))
            .light_line_style(WHITE)
            .x_label_formatter(&|value| short(*value))
            .y_label_formatter(&|value| short(*value))
            .draw()?;
        for (index, line) in series.iter().enumerate() {
            let color = COLORS[index % COLORS.len()];
            chart
                .draw_series(LineSeries::new(
                    line.points.iter().copied(),
                    color.stroke_width(2),
                ))?
                .label(&line.name)
                .legend(move |(x, y)| {
                    PathElement::new([(x, y), (x + 18, y)], color.stroke_width(2))
                });
            chart.draw_series(
                line.points
                    .iter()
                    .map(|point| Circle::new(*point, 3, color.filled())),
            )?;
        }
        chart
            .configure_series_labels()
            .position(emptiest_corner(series, x, y))
            .label_font((FONT, 14))
            .background_style(WHITE.mix(0.8))
            .border_style(BLACK.mix(0.3))
            .draw()?;
        Ok(())
    }

    /// The bars start at `origin`, or at the left end of the axis if that is `None`.
    pub(super) fn draw_bars<B: DrawingBackend>(
        &self,
        area: &DrawingArea<B, Shift>,
        bars: &[(String, f64)],
        origin: Option<f64>,
    ) -> Drawn
    where
        B::ErrorType: Send + Sync + 'static,
    {
        let x = range(bars.iter().map(|bar| bar.1).chain(origin))?;
        let start = origin.unwrap_or(x.0);
        let rows = bars.len();
        let widest = bars.iter().map(|bar| bar.0.len()).max().unwrap_or(0) as u32;
        let mut chart = ChartBuilder::on(area)
            .caption(&self.title, (FONT, 22))
            .margin(12)
            .margin_right(30)
            .x_label_area_size(44)
            .y_label_area_size((widest * 8 + 20).min(380))
            .build_cartesian_2d((x.0..x.1).log_scale(), -0.5..rows as f64 - 0.5)?;
        // Bars are centred on integer coordinates, with the first bar at the top.
        let name = |at: &f64| {
            let row = (at.fract() == 0.0)
                .then(|| rows.checked_sub(1 + *at as usize))
                .flatten();
            row.map_or(String::new(), |row| bars[row].0.clone())
        };
        chart
            .configure_mesh()
            .disable_y_mesh()
            .y_labels(rows + 2)
            .x_desc(&self.x)
            .label_style((FONT, 14))
            .axis_desc_style((FONT, 15))
            .light_line_style(WHITE)
            .x_label_formatter(&|value| short(*value))
            .y_label_formatter(&name)
            .draw()?;
        let middle = |index: usize| (rows - 1 - index) as f64;
        let owners = owners(bars);
        chart.draw_series(bars.iter().enumerate().map(|(index, (name, value))| {
            let place = owners.iter().position(|known| *known == owner(name));
            let color = COLORS[place.unwrap_or(0) % COLORS.len()];
            let corners = [
                (value.min(start), middle(index) - 0.32),
                (value.max(start), middle(index) + 0.32),
            ];
            Rectangle::new(corners, color.filled())
        }))?;
        chart.draw_series(bars.iter().enumerate().map(|(index, (_, value))| {
            // Write the value to the right of the bar, or inside the bar if it does not fit there.
            let right = value.max(start);
            let far = (right / x.0).ln() > 0.92 * (x.1 / x.0).ln();
            let (at, color) = if far {
                (value.min(start) * 1.05, &WHITE)
            } else {
                (right * 1.03, &BLACK)
            };
            let style = TextStyle::from((FONT, 14))
                .color(color)
                .pos(Pos::new(HPos::Left, VPos::Center));
            Text::new(short(*value), (at, middle(index)), style)
        }))?;
        if let Some(origin) = origin {
            let ends = [(origin, -0.5), (origin, rows as f64 - 0.5)];
            chart.draw_series([PathElement::new(ends, BLACK.stroke_width(1))])?;
        }
        Ok(())
    }
}

/// The corner in which a legend covers the least of the lines.
fn emptiest_corner(series: &[Series], x: (f64, f64), y: (f64, f64)) -> SeriesLabelPosition {
    /// The fractions of the plot's width and height that a legend covers.
    const COVERED: (f64, f64) = (0.4, 0.4);
    /// The number of steps at which each line segment is sampled, to find out which corners it
    /// passes through.
    const STEPS: u32 = 20;
    let share = |value: f64, (low, high): (f64, f64)| (value / low).ln() / (high / low).ln();
    let mut crowds = [0; 4];
    for pair in series.iter().flat_map(|line| line.points.windows(2)) {
        let [from, to] = [pair[0], pair[1]].map(|point| (share(point.0, x), share(point.1, y)));
        for step in 0..=STEPS {
            let way = f64::from(step) / f64::from(STEPS);
            let across = from.0 + way * (to.0 - from.0);
            let up = from.1 + way * (to.1 - from.1);
            let left = across < COVERED.0;
            let right = across > 1.0 - COVERED.0;
            let bottom = up < COVERED.1;
            let top = up > 1.0 - COVERED.1;
            let corners = [left && top, right && top, left && bottom, right && bottom];
            for (crowd, is_in) in crowds.iter_mut().zip(corners) {
                if is_in {
                    *crowd += 1;
                }
            }
        }
    }
    let corners = [
        SeriesLabelPosition::UpperLeft,
        SeriesLabelPosition::UpperRight,
        SeriesLabelPosition::LowerLeft,
        SeriesLabelPosition::LowerRight,
    ];
    let emptiest = crowds
        .into_iter()
        .zip(corners)
        .min_by_key(|(crowd, _)| *crowd);
    emptiest.map_or(SeriesLabelPosition::UpperLeft, |(_, corner)| corner)
}

/// The owner of a bar, such as the program that was measured: the bar's name up to the first comma.
/// All bars of an owner have the same colour.
fn owner(name: &str) -> &str {
    name.split(',').next().unwrap_or(name)
}

/// The owners of the bars, for choosing their colours: Tepui first, so that it has the same colour
/// in all plots, then the others in order of appearance.
fn owners(bars: &[(String, f64)]) -> Vec<&str> {
    let mut owners = vec!["Tepui"];
    for (name, _) in bars {
        if !owners.contains(&owner(name)) {
            owners.push(owner(name));
        }
    }
    owners
}

/// The range of an axis: from a whole power of ten below the smallest value to one above the
/// largest.
fn range(values: impl Iterator<Item = f64>) -> Result<(f64, f64), String> {
    let mut low = f64::INFINITY;
    let mut high = 0.0_f64;
    for value in values {
        if value <= 0.0 || !value.is_finite() {
            return Err(format!("{value} has no place on a logarithmic axis"));
        }
        (low, high) = (low.min(value), high.max(value));
    }
    if high == 0.0 {
        return Err("there is nothing to draw".to_owned());
    }
    let low = 10_f64.powf(low.log10().floor());
    Ok((low, 10_f64.powf(high.log10().ceil()).max(low * 10.0)))
}

/// Formats a value with few digits, such as `12k` or `0.05`.
fn short(value: f64) -> String {
    match value {
        v if v >= 1e6 => format!("{}M", three_digits(v / 1e6)),
        v if v >= 1e3 => format!("{}k", three_digits(v / 1e3)),
        v => format!("{}", three_digits(v)),
    }
}

fn three_digits(value: f64) -> f64 {
    let step = 10_f64.powf(value.abs().log10().floor() - 2.0);
    // Dividing by an exact power of ten avoids results such as 0.30000000000000004.
    if step < 1.0 {
        (value / step).round() / (1.0 / step).round()
    } else {
        (value / step).round() * step
    }
}

#[cfg(test)]
mod tests {
    use super::super::Shape;
    use super::*;

    fn plot(shape: Shape) -> Plot {
        Plot {
            title: "t".into(),
            x: "agents".into(),
            y: "ms".into(),
            shape,
        }
    }

    #[test]
    fn lines_and_bars_are_drawn_with_their_names() {
        let series = Series {
            name: "ours".into(),
            points: vec![(1.0, 2.0), (10.0, 30.0)],
        };
        let svg = plot(Shape::Lines(vec![series])).svg().unwrap();
        assert!(svg.contains("ours") && svg.contains("agents"));
        let svg = plot(Shape::Bars(vec![("a".into(), 2.0), ("b".into(), 30.0)]))
            .svg()
            .unwrap();
        assert!(svg.contains("<rect"));
    }

    #[test]
    fn a_legend_keeps_out_of_the_lines_way() {
        let line = |points| Series {
            name: "n".into(),
            points,
        };
        let whole = (1.0, 100.0);
        let rising = line(vec![(1.0, 1.0), (100.0, 100.0)]);
        let high = line(vec![(1.0, 90.0), (10.0, 90.0)]);
        let corner = emptiest_corner(&[rising, high], whole, whole);
        assert!(matches!(corner, SeriesLabelPosition::LowerRight));
    }

    #[test]
    fn bars_of_one_owner_share_a_colour() {
        let bars = [("etcd, 1", 2.0), ("Tepui, 1", 3.0), ("Tepui, 2", 4.0)];
        let bars: Vec<_> = bars.map(|(name, rate)| (name.to_owned(), rate)).to_vec();
        assert_eq!(owners(&bars), ["Tepui", "etcd"]);
        let svg = plot(Shape::Bars(bars)).svg().unwrap();
        assert_eq!(svg.matches("fill=\"#0072B2\"").count(), 2);
        assert_eq!(svg.matches("fill=\"#E69F00\"").count(), 1);
    }

    #[test]
    fn a_ratio_below_one_points_to_the_left() {
        let bars = vec![("a".into(), 0.3), ("b".into(), 30.0)];
        let svg = plot(Shape::Ratios(bars)).svg().unwrap();
        let bar = |color: &str, attribute: &str| -> u32 {
            let mut lines = svg.lines().filter(|line| line.starts_with("<rect"));
            let line = lines.find(|line| line.contains(color)).unwrap();
            let (_, rest) = line.split_once(&format!(" {attribute}=\"")).unwrap();
            rest.split('"').next().unwrap().parse().unwrap()
        };
        let end_of_first = bar("#E69F00", "x") + bar("#E69F00", "width");
        assert_eq!(end_of_first, bar("#009E73", "x"));
    }

    #[test]
    fn what_has_no_place_on_the_axis_is_an_error() {
        assert!(plot(Shape::Bars(vec![("a".into(), 0.0)])).svg().is_err());
        assert!(plot(Shape::Bars(vec![])).svg().is_err());
    }
}
