//! Line graphs as inline SVG. The labels are HTML, so that the plot can stretch without distorting them.

use maud::{Html, html};
use muster_client::words::text::rfc3339;

/// The height of the plot in its own coordinates, in which a point is one unit wide.
const HEIGHT: u64 = 1000;
const DATED_STEP_MS: u64 = 3_600_000;

/// One line of a graph.
pub(crate) struct Series {
    pub(crate) label: &'static str,
    /// Oldest first, with `None` for a gap.
    pub(crate) points: Vec<Option<u64>>,
    pub(crate) current: Option<u64>,
}

/// A graph of up to three series with the same unit and times.
pub(crate) struct Graph {
    pub(crate) title: &'static str,
    pub(crate) series: Vec<Series>,
    pub(crate) format: fn(u64) -> String,
    /// The top of the scale, which is doubled until all points fit.
    pub(crate) scale_min: u64,
    /// The time of the last point, and between two points.
    pub(crate) end_ms: u64,
    pub(crate) step_ms: u64,
}

impl Graph {
    pub(crate) fn render(&self) -> Html {
        let peak = self.series.iter().flat_map(|it| it.points.iter().flatten().copied()).max().unwrap_or(0);
        let unit = self.scale_min.max(1);
        let top = unit * peak.div_ceil(unit).next_power_of_two();
        let last = self.series.first().map_or(0, |it| it.points.len().saturating_sub(1));
        html! {
            figure .graph {
                figcaption {
                    b { (self.title) }
                    @for (index, series) in self.series.iter().enumerate() {
                        span class={ "key line" (index) } {
                            (series.label)
                            @if let Some(now) = series.current { " " ((self.format)(now)) }
                            @else if series.points.iter().all(Option::is_none) { " unknown" }
                        }
                    }
                }
                div .scale { @for value in [top, top / 2] { span { ((self.format)(value)) } } span { "0" } }
                svg viewBox={ "0 0 " (last) " " (HEIGHT) } preserveAspectRatio="none" role="img"
                    aria-label={ (self.title) ", peak " ((self.format)(peak)) } {
                    path .grid d={ @for y in [0, HEIGHT / 2, HEIGHT] { "M0 " (y) "H" (last) } } {}
                    @for (index, series) in self.series.iter().enumerate() { path class={ "line line" (index) } d=(path(&series.points, top)) {} }
                    g transform="translate(-.5)" { @for x in 0..=last { (self.tooltip(x, last)) } }
                }
                div .times { span { (self.time(last)) } span { (self.time(last / 2)) } span { (self.time(0)) " UTC" } }
            }
        }
    }

    fn tooltip(&self, x: usize, last: usize) -> Html {
        let values = Vec::from_iter(self.series.iter().filter_map(|it| Some((it.label, it.points[x]?))));
        html! {
            @if !values.is_empty() {
                rect x=(x) width="1" height=(HEIGHT) {
                    title { (self.time(last - x)) @for (label, value) in values { ", " (label) " " ((self.format)(value)) } }
                }
            }
        }
    }

    /// Formats the time at which a point begins, with its date in a graph of several days.
    fn time(&self, steps_ago: usize) -> String {
        let slot = (self.end_ms / self.step_ms).saturating_sub(u64::try_from(steps_ago).unwrap_or_default());
        let start = if self.step_ms >= DATED_STEP_MS { 5 } else { 11 };
        rfc3339(slot * self.step_ms).get(start..16).unwrap_or_default().replace('T', " ")
    }
}

/// Draws a line that is interrupted at gaps. A point between two gaps is a dot.
fn path(points: &[Option<u64>], top: u64) -> String {
    let command = |(x, point): (usize, &Option<u64>)| {
        let y = u128::from(top - (*point)?) * u128::from(HEIGHT) / u128::from(top);
        Some(if x > 0 && points[x - 1].is_some() { format!("L{x} {y}") } else { format!("M{x} {y}h.01") })
    };
    points.iter().enumerate().filter_map(command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scale_fits_the_peak_and_gaps_interrupt_the_line() {
        let series =
            vec![Series { label: "load", points: vec![Some(0), Some(30), None, Some(10)], current: None }];
        let graph = Graph {
            title: "CPU",
            series,
            format: |it| it.to_string(),
            scale_min: 10,
            end_ms: 600_000,
            step_ms: 60_000,
        };
        let html = graph.render().into_string();
        for part in ["<span>40</span>", "M0 1000h.01L1 250M3 750h.01", "00:08, load 30", "00:10 UTC"] {
            assert!(html.contains(part), "{part}: {html}");
        }
    }
}
