//! `--metrics-names`: the names that may appear as labels on the unauthenticated metrics endpoint.

/// The patterns of `--metrics-names`. The default reveals no name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetricNames {
    /// Patterns for locks, elections and semaphores.
    pub locks: NamePatterns,
    /// Patterns for job queues.
    pub queues: NamePatterns,
    /// Patterns for schedules and cron jobs.
    pub schedules: NamePatterns,
    /// Patterns for the prefixes, queues and users that have a quota.
    pub quotas: NamePatterns,
}

/// The patterns for one kind of name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamePatterns(Vec<String>);

impl MetricNames {
    /// Parses a comma-separated list of `NAME`, `PREFIX*` and `*`, each optionally after `lock:`, `queue:`,
    /// `schedule:` or `quota:`.
    ///
    /// # Errors
    /// A pattern is empty or has a `*` before its end.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut names = Self::default();
        for item in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            let (kind, pattern) = match item.split_once(':') {
                Some(("lock", pattern)) => (Some(0), pattern),
                Some(("queue", pattern)) => (Some(1), pattern),
                Some(("schedule", pattern)) => (Some(2), pattern),
                Some(("quota", pattern)) => (Some(3), pattern),
                _ => (None, item),
            };
            if pattern.is_empty() || pattern.strip_suffix('*').unwrap_or(pattern).contains('*') {
                return Err(format!(
                    "invalid pattern {item:?} for --metrics-names: must be NAME, PREFIX* or *, optionally after \
                     lock:, queue:, schedule: or quota:"
                ));
            }
            let kinds = [
                &mut names.locks,
                &mut names.queues,
                &mut names.schedules,
                &mut names.quotas,
            ];
            for (index, patterns) in kinds.into_iter().enumerate() {
                if kind.is_none_or(|kind| kind == index) {
                    patterns.0.push(pattern.to_owned());
                }
            }
        }
        Ok(names)
    }
}

impl NamePatterns {
    /// Returns the label under which `name` is reported: the name itself, or the longest `PREFIX*` that matches. An exact
    /// pattern takes precedence over a prefix, and a prefix over `*`.
    pub fn label<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let mut longest: Option<&str> = None;
        for pattern in &self.0 {
            match pattern.strip_suffix('*') {
                None if pattern == name => return Some(name),
                Some(prefix)
                    if name.starts_with(prefix)
                        && longest.is_none_or(|longest| longest.len() < pattern.len()) =>
                {
                    longest = Some(pattern);
                }
                _ => {}
            }
        }
        longest.map(|pattern| if pattern == "*" { name } else { pattern })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_pattern_gives_the_label() {
        let names = MetricNames::parse("*, a/b/*, a/*, a/b/c").unwrap();
        for (name, label) in [
            ("a/b/c", "a/b/c"),
            ("a/b/d", "a/b/*"),
            ("a/e", "a/*"),
            ("f", "f"),
        ] {
            assert_eq!(names.locks.label(name), Some(label));
        }
    }

    #[test]
    fn only_matching_names_of_the_given_kind_are_revealed() {
        let names = MetricNames::parse("queue:*,lock:deploy").unwrap();
        assert_eq!(names.queues.label("mail"), Some("mail"));
        assert_eq!(names.locks.label("deploy"), Some("deploy"));
        assert_eq!(names.locks.label("mail"), None);
        assert_eq!(MetricNames::parse("").unwrap().queues.label("mail"), None);
    }

    #[test]
    fn a_malformed_pattern_is_rejected() {
        for pattern in ["a/*/b", "**", "lock:"] {
            let error = MetricNames::parse(pattern).unwrap_err();
            assert!(error.contains(&format!("{pattern:?}")), "{error}");
        }
    }
}
