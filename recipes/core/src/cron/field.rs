//! One field of a cron expression: a list of values, ranges and steps.

/// The values that a field accepts.
#[derive(Debug)]
pub(super) struct Field {
    pub name: &'static str,
    min: u32,
    max: u32,
    /// Names of the values from `min` on. The first three letters suffice.
    names: &'static [&'static str],
}

const fn field(name: &'static str, min: u32, max: u32, names: &'static [&'static str]) -> Field {
    Field {
        name,
        min,
        max,
        names,
    }
}

#[rustfmt::skip]
const MONTHS: [&str; 12] = [
    "JANUARY", "FEBRUARY", "MARCH", "APRIL", "MAY", "JUNE", "JULY", "AUGUST", "SEPTEMBER", "OCTOBER", "NOVEMBER", "DECEMBER",
];
#[rustfmt::skip]
const WEEKDAYS: [&str; 7] = ["SUNDAY", "MONDAY", "TUESDAY", "WEDNESDAY", "THURSDAY", "FRIDAY", "SATURDAY"];

pub(super) const SECOND: Field = field("second", 0, 59, &[]);
pub(super) const MINUTE: Field = field("minute", 0, 59, &[]);
pub(super) const HOUR: Field = field("hour", 0, 23, &[]);
pub(super) const DAY: Field = field("day of month", 1, 31, &[]);
pub(super) const MONTH: Field = field("month", 1, 12, &MONTHS);
pub(super) const WEEKDAY: Field = field("day of week", 0, 6, &WEEKDAYS);
pub(super) const YEAR: Field = field("year", 0, 9999, &[]);

/// A set of values below 64.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Set(u64);

impl Set {
    pub fn add(&mut self, values: impl IntoIterator<Item = u32>) {
        self.0 = values
            .into_iter()
            .fold(self.0, |set, value| set | 1 << value);
    }

    pub fn has(self, value: i8) -> bool {
        (0..64).contains(&value) && self.0 >> value & 1 == 1
    }

    /// Returns the members from `first` on, in ascending order.
    pub fn from(self, first: i8) -> impl Iterator<Item = i8> {
        (first..64).filter(move |value| self.has(*value))
    }
}

impl Field {
    /// Parses a list without the special forms of the two day fields.
    pub fn set(&self, text: &str) -> Result<Set, String> {
        let mut set = Set::default();
        for item in text.split(',') {
            set.add(self.item(item, text)?);
        }
        Ok(set)
    }

    /// Parses one item of the list `list`: `*`, `N` or `N-M`, each with an optional `/STEP`. A range may wrap around.
    pub fn item(
        &self,
        item: &str,
        list: &str,
    ) -> Result<impl Iterator<Item = u32> + use<>, String> {
        let Self { name, min, max, .. } = *self;
        let period = max - min + 1;
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(step)),
            None => (item, None),
        };
        let (first, last) = match (range, range.split_once('-')) {
            ("", _) if step.is_none() => {
                return Err(format!(
                    "{name} {list:?} has an empty list item: remove the extra comma, or the space beside it"
                ));
            }
            ("*" | "?" | "", _) => (min, max),
            (_, Some((first, last))) => (self.value(first)?, self.value(last)?),
            (_, None) => {
                let first = self.value(range)?;
                (
                    first,
                    if step.is_some() {
                        max.max(first)
                    } else {
                        first
                    },
                )
            }
        };
        if last < first && name == YEAR.name {
            return Err(format!("year range {item:?} must not end before it starts"));
        }
        let last = if last < first { last + period } else { last };
        let step = match step.map(number) {
            None => 1,
            Some(None | Some(0)) => {
                return Err(format!(
                    "the step of {name} {item:?} must be a positive number"
                ));
            }
            // In a list, an oversized step is a known idiom that makes a day field start with `*`.
            Some(Some(step)) if step > period && item == list => {
                return Err(format!(
                    "the step of {name} {item:?} must be at most {period}, because steps restart with each cycle of the \
                     field: for a longer interval, write \"@every 90m\" or similar"
                ));
            }
            Some(Some(step)) => step,
        };
        Ok((first..=last)
            .step_by(step as usize)
            .map(move |value| min + (value - min) % period))
    }

    /// Parses a number or a name. Sunday may be 7, which is returned as it is.
    pub fn value(&self, text: &str) -> Result<u32, String> {
        let Self {
            name,
            min,
            max,
            names,
        } = *self;
        let max = if name == WEEKDAY.name { 7 } else { max };
        let named = (min..)
            .zip(names)
            .find(|(_, name)| text.len() >= 3 && name.starts_with(text));
        let value = number(text).or(named.map(|(value, _)| value));
        value
            .filter(|value| (min..=max).contains(value))
            .ok_or_else(|| {
                let hint = match names.first() {
                    _ if text == "H" || text.starts_with("H(") || text.contains('~') => {
                        ": hashed and random values are not supported".to_owned()
                    }
                    Some(first) => format!(" or a name such as {}", &first[..3]),
                    None => String::new(),
                };
                format!("{name} {text:?} must be a number from {min} to {max}{hint}")
            })
    }
}

/// Parses decimal digits, without the sign that `str::parse` allows.
pub(super) fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}
