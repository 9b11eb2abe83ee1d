//! Reads values from the recorder, which exposes them only in the Prometheus text format.

/// The recorded metrics at one time.
#[derive(Debug)]
pub struct Samples(pub String);

impl Samples {
    /// Returns the series of a metric that has at most one label: the label's escaped value, and the sample.
    pub fn series<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        self.0.lines().filter_map(move |line| {
            let (labels, value) = line.strip_prefix(name)?.rsplit_once(' ')?;
            let label = match labels {
                "" => "",
                _ => labels.strip_prefix('{')?.split_once('"')?.1,
            };
            Some((
                label.strip_suffix("\"}").unwrap_or(label),
                value.parse().ok()?,
            ))
        })
    }

    /// Returns the sum of a metric's series, which must be non-negative integers.
    pub fn sum(&self, name: &str) -> u64 {
        self.series(name).map(|(_, value)| value as u64).sum()
    }
}
