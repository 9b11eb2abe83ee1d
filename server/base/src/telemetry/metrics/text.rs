//! Writes the Prometheus text format, for series that bypass the recorder because it cannot drop them again.

use std::fmt::{Display, Write as _};

/// Metrics in the text format. All samples of a family must follow its [`family`](Self::family) call.
#[derive(Debug, Default)]
pub struct Text(String);

impl Text {
    /// Starts a metric family. `kind` is `counter`, `gauge` or `histogram`.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Writes a sample. Labels with an empty value are omitted, which means the same to Prometheus.
    pub fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        self.0.push_str(name);
        let mut separator = '{';
        for (label, text) in labels.iter().filter(|(_, text)| !text.is_empty()) {
            let text = text.replace('\\', "\\\\").replace('"', "\\\"");
            let _ = write!(
                self.0,
                "{separator}{label}=\"{}\"",
                text.replace('\n', "\\n")
            );
            separator = ',';
        }
        if separator == ',' {
            self.0.push('}');
        }
        let _ = writeln!(self.0, " {value}");
    }
}

impl From<Text> for String {
    fn from(text: Text) -> Self {
        text.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped_and_empty_ones_omitted() {
        let mut text = Text::default();
        text.sample("m", &[("a", ""), ("b", "x\"\\\ny"), ("c", "z")], 1);
        text.sample("m", &[("a", "")], 2);
        assert_eq!(
            String::from(text),
            "m{b=\"x\\\"\\\\\\ny\",c=\"z\"} 1\nm 2\n"
        );
    }
}
