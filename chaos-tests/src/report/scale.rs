//! Geometry shared by all parts of the SVG timeline.

use maud::Markup;

use crate::history::Nanos;

/// The drawing's width.
pub const WIDTH: f64 = 1200.0;
/// Where time begins; labels stand left of it.
pub const LEFT: f64 = 118.0;
/// The width of time.
pub const PLOT: f64 = 1070.0;

/// Time as a place from left to right.
#[derive(Debug, Clone, Copy)]
pub struct Scale {
    /// Time at the right edge of the axis.
    pub end: Nanos,
}

impl Scale {
    /// Where a moment is.
    pub fn x(self, at: Nanos) -> f64 {
        LEFT + at.min(self.end) as f64 / self.end as f64 * PLOT
    }
}

/// A number as few digits as a drawing needs.
pub fn px(value: f64) -> String {
    let rounded = format!("{value:.1}");
    rounded
        .strip_suffix(".0")
        .map_or(rounded.clone(), ToOwned::to_owned)
}

/// Part of a drawing and how high it is.
pub type Part = (Markup, f64);
