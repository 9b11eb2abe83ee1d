//! Geometry shared by all parts of the SVG timeline.

use maud::Html;

use crate::history::Nanos;

/// The drawing's width.
pub const WIDTH: f64 = 1200.0;
/// Left edge of the time axis. Labels are to its left.
pub const LEFT: f64 = 118.0;
/// Width of the time axis.
pub const PLOT: f64 = 1070.0;

/// Maps times to x coordinates.
#[derive(Debug, Clone, Copy)]
pub struct Scale {
    /// Time at the right edge of the axis.
    pub end: Nanos,
}

impl Scale {
    /// Returns the x coordinate of a time.
    pub fn x(self, at: Nanos) -> f64 {
        LEFT + at.min(self.end) as f64 / self.end as f64 * PLOT
    }
}

/// Formats a coordinate with no more precision than the drawing needs.
pub fn px(value: f64) -> String {
    let rounded = format!("{value:.1}");
    rounded
        .strip_suffix(".0")
        .map_or(rounded.clone(), ToOwned::to_owned)
}

/// A fragment of the drawing and its height.
pub type Part = (Html, f64);
