//! SVG rows of client operations, colored by outcome.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use maud::{Html, html};

use crate::history::{Nanos, Operation, Outcome};
use crate::report::describe;
use crate::report::scale::{LEFT, PLOT, Part, Scale, px};
use crate::report::timeline::Group;

/// Maximum rows per workload. Further clients are overlaid.
const ROWS_MAX: usize = 24;
/// Row height and row pitch.
const ROW: (f64, f64) = (4.0, 5.0);
/// Width of the time axis in whole pixels.
const PIXELS: usize = 1070;

/// Returns the drawing class of an outcome.
pub fn class(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Ok(_) => "ok",
        Outcome::Failed(_) => "failed",
        Outcome::Unknown(_) => "unknown",
    }
}

/// Draws the rows of a workload. When operations share a pixel, the rarer outcome wins.
pub fn group(group: &Group<'_>, scale: Scale, shown: &BTreeSet<u64>) -> Part {
    let count = group.rows.len().min(ROWS_MAX);
    let mut rows = vec![vec![0_u8; PIXELS]; count];
    let mut marks = Vec::new();
    for (place, operations) in group.rows.iter().enumerate() {
        let row = place % count;
        for operation in operations {
            let (from, to) = (
                pixel(scale, operation.called),
                pixel(scale, operation.returned),
            );
            let weight = match operation.outcome {
                Outcome::Ok(_) => 1,
                Outcome::Failed(_) => 2,
                Outcome::Unknown(_) => 3,
            };
            for cell in &mut rows[row][from..=to] {
                *cell = (*cell).max(weight);
            }
            if shown.contains(&operation.id) {
                marks.push(mark(operation, row, scale));
            }
        }
    }
    let operations: usize = group.rows.iter().map(Vec::len).sum();
    let folded = group.rows.len() > ROWS_MAX;
    let height = count as f64 * ROW.1;
    let markup = html! {
        text.lane x="0" y="9" { (group.workload) }
        @if height > 18.0 {
            text.note x="0" y="22" { (describe::number(operations.try_into().unwrap_or(u64::MAX))) " calls" }
        }
        @for (weight, class) in [(1, "ok"), (2, "failed"), (3, "unknown")] {
            path class=(class) d=(runs(&rows, weight)) {}
        }
        @for mark in &marks { (mark) }
        @if folded {
            text.note x="0" y="34" { (group.rows.len()) " clients" }
        }
    };
    (markup, height.max(14.0) + 10.0)
}

/// Maps a time to a pixel.
fn pixel(scale: Scale, at: Nanos) -> usize {
    ((scale.x(at) - LEFT) as usize).min(PIXELS - 1)
}

/// Builds one SVG path for all segments with the same outcome.
fn runs(rows: &[Vec<u8>], weight: u8) -> String {
    let mut path = String::new();
    for (row, cells) in rows.iter().enumerate() {
        let mut from = 0;
        for stretch in cells.chunk_by(|a, b| a == b) {
            if stretch[0] == weight {
                let (x, y) = (LEFT + from as f64, row as f64 * ROW.1);
                let (width, height) = (stretch.len(), ROW.0);
                let _ = write!(path, "M{} {}h{width}v{height}h-{width}z", px(x), px(y));
            }
            from += stretch.len();
        }
    }
    path
}

fn mark(operation: &Operation, row: usize, scale: Scale) -> Html {
    let (from, to) = (scale.x(operation.called), scale.x(operation.returned));
    html! {
        a.mark href=(format!("#op-{}", operation.id)) {
            rect x=(px(from - 2.0)) y=(px(row as f64 * ROW.1 - 2.0)) width=(px((to - from).max(1.0) + 4.0)) height=(px(ROW.0 + 4.0))
                rx="2" {}
            title { "operation " (operation.id) ": " (describe::request(&operation.request)) }
        }
    }
}

const _: () = assert!(PLOT as usize == PIXELS);
