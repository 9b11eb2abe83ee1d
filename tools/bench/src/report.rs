//! The page with the figures: tables, and two drawings beside it.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};

use crate::generator::Figure;
use crate::plot::{Chart, Mark, Row};
use crate::results::{Ratio, Results, Rounds};
use crate::scenarios::{self, Measure};
use crate::stats::median;

/// What is between these belongs to this program.
const MARKS: [&str; 2] = ["<!-- figures -->", "<!-- end of figures -->"];

/// Writes `text` into the page, between two marks.
///
/// # Errors
/// If the page has no such marks, or cannot be written.
pub fn replace(page: &Path, [begin, end]: [&str; 2], text: &str) -> Result<()> {
    let old =
        std::fs::read_to_string(page).with_context(|| format!("cannot read {}", page.display()))?;
    let place = old.split_once(begin).and_then(|(before, rest)| {
        let (_, after) = rest.split_once(end)?;
        Some((before, after))
    });
    let (before, after) =
        place.with_context(|| format!("{} lacks {begin} and {end}", page.display()))?;
    std::fs::write(page, format!("{before}{begin}\n\n{text}\n{end}{after}"))?;
    Ok(())
}

/// Writes tables into the page, and the drawings beside it.
///
/// # Errors
/// If the page has no place for them, or a file cannot be written.
pub fn write(page: &Path, results: &Results) -> Result<()> {
    let stem = page.file_stem().unwrap_or_default().to_string_lossy();
    let drawings = [
        ("ratios", ratios(results)),
        ("latencies", latencies(results)),
    ];
    let mut links = String::new();
    for (name, chart) in drawings {
        let file = format!("{stem}-{name}.svg");
        std::fs::write(page.with_file_name(&file), chart.draw())?;
        let _ = writeln!(links, "![{}]({file})\n", chart.title);
    }
    replace(page, MARKS, &format!("{links}{}", tables(results)))
}

/// The measures there are, in the usual order.
fn measured(results: &Results) -> impl Iterator<Item = (&'static Measure, &Rounds)> {
    scenarios::ALL
        .iter()
        .filter_map(|measure| Some((measure, results.measures.get(measure.name)?)))
}

fn tables(results: &Results) -> String {
    let mut text = format!(
        "{} / {} on {}{}\n\n",
        results.servers[0],
        results.servers[1],
        results.machine,
        lengths(results)
    );
    let columns = [
        Figure::PerSecond,
        Figure::CpuMicros,
        Figure::P50Micros,
        Figure::P99Micros,
    ];
    text.push_str("| What happens | Per second | CPU, µs | p50, ms | p99, ms |\n| --- | --- | --- | --- | --- |\n");
    let rows = measured(results).filter(|(_, rounds)| rounds.contains_key(&Figure::PerSecond));
    for (measure, rounds) in rows {
        let _ = write!(text, "| {}<br>`{}` ", measure.about, measure.name);
        for figure in columns {
            let _ = write!(text, "| {} ", cell(figure, rounds));
        }
        text.push_str("|\n");
    }
    let [a, b] = &results.servers;
    let _ = writeln!(text, "\n| | {a} | {b} | Ratio |\n| --- | --- | --- | --- |");
    for (measure, rounds) in measured(results) {
        for (figure, values) in rounds {
            if let Some(what) = said_alone(*figure) {
                let [a, b] = values.each_ref().map(|v| digits(median(v.iter().copied())));
                let ratio = Ratio::of(values).median;
                let _ = writeln!(
                    text,
                    "| {}: {what}<br>`{}` | {a} | {b} | {ratio:.2} |",
                    measure.about, measure.name
                );
            }
        }
    }
    for (name, rounds) in &results.noise {
        let spread = |figure| {
            let ratio = rounds.get(&figure).map(Ratio::of);
            ratio.map_or_else(String::new, |r| format!("{:.2} to {:.2}", r.least, r.most))
        };
        let _ = writeln!(
            text,
            "\n{a} against itself, round by round (`{name}`): {} for the rate, {} for CPU.",
            spread(Figure::PerSecond),
            spread(Figure::CpuMicros),
        );
    }
    text
}

/// Such as `, in 5 rounds of 2 s`. Some measures may have been repeated with others.
fn lengths(results: &Results) -> String {
    let length = |(measure, rounds): (&Measure, &Rounds)| {
        let count = rounds.get(&Figure::PerSecond)?[0].len();
        let plural = if count == 1 { "" } else { "s" };
        let seconds = results.seconds.get(measure.name);
        let each = seconds.map_or_else(String::new, |seconds| format!(" of {seconds} s"));
        Some(format!("{count} round{plural}{each}"))
    };
    let all: BTreeSet<String> = measured(results).filter_map(length).collect();
    if all.is_empty() {
        return String::new();
    }
    let all: Vec<String> = all.into_iter().collect();
    format!(", in {}", all.join(" or "))
}

/// Both servers, and how many times as much the first has.
fn cell(figure: Figure, rounds: &Rounds) -> String {
    let Some(values) = rounds.get(&figure) else {
        return String::new();
    };
    let unit = match figure {
        Figure::P50Micros | Figure::P99Micros => 1000.0,
        _ => 1.0,
    };
    let [a, b] = values
        .each_ref()
        .map(|v| digits(median(v.iter().copied()) / unit));
    format!("{a} / {b}<br>**{:.2}**", Ratio::of(values).median)
}

/// What a figure is called that has no column of its own.
fn said_alone(figure: Figure) -> Option<&'static str> {
    Some(match figure {
        Figure::PerSecond
        | Figure::CpuMicros
        | Figure::P50Micros
        | Figure::P99Micros
        | Figure::OwnCpuMicros => return None,
        Figure::MemoryMib => "memory, MiB",
        Figure::RestartedMemoryMib => "memory after a restart, MiB",
        Figure::DiskBytes => "disk space for a key, bytes",
        Figure::StartSeconds => "start, s",
        Figure::BackupSeconds => "a snapshot, s",
        Figure::BackupMemoryMib => "memory after a snapshot, MiB",
        Figure::CatchUpSeconds => "an empty member has them all, s",
        Figure::IdleMillis => "CPU of all members in a second, ms",
        Figure::OutageMillis => "longest time without service, ms",
    })
}

/// As many digits as mean anything.
pub fn digits(value: f64) -> String {
    if value < 10.0 {
        return format!("{value:.2}");
    }
    if value < 100.0 {
        return format!("{value:.1}");
    }
    let number = format!("{value:.0}");
    let mut text = String::new();
    for (place, digit) in number.chars().enumerate() {
        if place > 0 && (number.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

fn ratios(results: &Results) -> Chart {
    let rows = measured(results).filter_map(|(measure, rounds)| {
        let marks = [(Figure::PerSecond, false), (Figure::CpuMicros, true)].map(
            |(figure, less_is_better)| {
                let ratio = Ratio::of(rounds.get(&figure)?);
                let (at, from, to) = (ratio.median, ratio.least, ratio.most);
                Some(if less_is_better {
                    Mark {
                        at: 1.0 / at,
                        from: 1.0 / to,
                        to: 1.0 / from,
                    }
                } else {
                    Mark { at, from, to }
                })
            },
        );
        let row = Row {
            label: measure.name,
            marks,
        };
        row.marks.iter().any(Option::is_some).then_some(row)
    });
    Chart {
        title: "Baton as a multiple of etcd: further right is better",
        series: ["operations per second", "operations per CPU second"].map(str::to_owned),
        unit: "x",
        rows: rows.collect(),
    }
}

fn latencies(results: &Results) -> Chart {
    let rows = measured(results).filter_map(|(measure, rounds)| {
        let (p50, p99) = (
            rounds.get(&Figure::P50Micros)?,
            rounds.get(&Figure::P99Micros)?,
        );
        let marks = [0, 1].map(|side| {
            let [at, to] = [p50, p99].map(|values| median(values[side].iter().copied()) / 1000.0);
            Some(Mark { at, from: at, to })
        });
        Some(Row {
            label: measure.name,
            marks,
        })
    });
    Chart {
        title: "Latency in ms, from the median to the 99th percentile",
        series: results.servers.clone(),
        unit: " ms",
        rows: rows.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_says_how_long_each_measure_ran() {
        let rounds =
            |count| Rounds::from([(Figure::PerSecond, [vec![1.0; count], vec![1.0; count]])]);
        let results = Results {
            seconds: [("put-1".to_owned(), 2), ("put-64".to_owned(), 5)].into(),
            measures: [
                ("get-1".to_owned(), rounds(1)),
                ("put-1".to_owned(), rounds(3)),
                ("put-64".to_owned(), rounds(9)),
            ]
            .into(),
            ..Results::default()
        };
        let said = ", in 1 round or 3 rounds of 2 s or 9 rounds of 5 s\n";
        assert!(tables(&results).contains(said), "{}", tables(&results));
    }
}
