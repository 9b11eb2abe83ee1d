//! SVG dot plots with whiskers on a logarithmic axis.

use std::fmt::Write as _;

/// A chart with two series.
pub struct Chart {
    pub title: &'static str,
    /// Legend labels.
    pub series: [String; 2],
    /// Suffix of the axis labels.
    pub unit: &'static str,
    pub rows: Vec<Row>,
}

pub struct Row {
    pub label: &'static str,
    pub marks: [Option<Mark>; 2],
}

/// A value and the ends of its whiskers.
#[derive(Clone, Copy)]
pub struct Mark {
    pub at: f64,
    pub from: f64,
    pub to: f64,
}

const COLORS: [&str; 2] = ["#1666c5", "#d9731a"];
const LEFT: f64 = 170.0;
const WIDTH: f64 = 800.0;
const PLOT: f64 = WIDTH - LEFT - 30.0;
const TOP: f64 = 70.0;
const ROW: f64 = 26.0;

impl Chart {
    pub fn draw(&self) -> String {
        let all = || self.rows.iter().flat_map(|row| row.marks).flatten();
        // The scale ends at full powers of two.
        let least = all()
            .map(|mark| mark.from)
            .fold(1.0, f64::min)
            .log2()
            .floor();
        let max = all().map(|mark| mark.to).fold(2.0, f64::max).log2().ceil();
        let x = |value: f64| LEFT + (value.log2() - least) / (max - least) * PLOT;
        let bottom = TOP + self.rows.len() as f64 * ROW;
        let height = bottom + 40.0;
        let mut svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" \
             font-size=\"13\">\n<title>{}</title>\n<rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>\n\
             <text x=\"12\" y=\"24\" font-size=\"16\">{}</text>\n",
            self.title, self.title
        );
        for (index, (name, color)) in self.series.iter().zip(COLORS).enumerate() {
            let left = LEFT + index as f64 * 260.0;
            let _ = writeln!(
                svg,
                "<circle cx=\"{left}\" cy=\"46\" r=\"5\" fill=\"{color}\"/><text x=\"{}\" y=\"50\">{name}</text>",
                left + 10.0
            );
        }
        let mut power = least;
        while power <= max {
            let value = power.exp2();
            let (at, color) = (x(value), if power == 0.0 { "#555" } else { "#ddd" });
            let _ = writeln!(
                svg,
                "<line x1=\"{at:.1}\" x2=\"{at:.1}\" y1=\"{TOP}\" y2=\"{bottom}\" stroke=\"{color}\"/>\
                 <text x=\"{at:.1}\" y=\"{}\" text-anchor=\"middle\" font-size=\"11\">{value}{}</text>",
                bottom + 18.0,
                self.unit
            );
            // At most eight axis labels.
            power += ((max - least) / 8.0).ceil();
        }
        for (number, row) in self.rows.iter().enumerate() {
            let middle = TOP + (number as f64 + 0.5) * ROW;
            let _ = writeln!(
                svg,
                "<text x=\"{}\" y=\"{}\" text-anchor=\"end\">{}</text>",
                LEFT - 12.0,
                middle + 4.0,
                row.label
            );
            for ((mark, color), shift) in row.marks.iter().zip(COLORS).zip([-4.5, 4.5]) {
                let Some(mark) = mark else { continue };
                let y = middle + shift;
                let _ = writeln!(
                    svg,
                    "<line x1=\"{:.1}\" x2=\"{:.1}\" y1=\"{y}\" y2=\"{y}\" stroke=\"{color}\" stroke-width=\"2\"/>\
                     <circle cx=\"{:.1}\" cy=\"{y}\" r=\"4\" fill=\"{color}\"/>",
                    x(mark.from),
                    x(mark.to),
                    x(mark.at)
                );
            }
        }
        svg.push_str("</svg>\n");
        svg
    }
}
