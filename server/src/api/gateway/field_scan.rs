//! Finds what the protobuf JSON parser would silently drop from a request: unknown and duplicate fields, unknown enum names, and
//! data after the request. The scan copies no values, and its report has a bounded size.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::{field_error, json, suggestion};

/// Maximum total length of the findings. With quoting, the headers stay within the 4 KB that nginx buffers by default.
const FINDINGS_BYTES_MAX: usize = 1024;
/// Maximum length of a client's name in a finding.
const NAME_BYTES_MAX: usize = 64;
/// Maximum number of unknown fields that a refusal names.
const REFUSAL_FIELDS_MAX: usize = 5;

/// Messages, and the fields of which one carries their content. With unknown fields and none of these, the content probably has
/// a wrong name, and the call would lose it or, for a purge, delete too much.
const CONTENT: &[(&str, &[&str])] = &[
    ("PushJobRequest", &["text", "data"]),
    ("PushJobsRequest", &["jobs"]),
    ("NewJob", &["text", "data"]),
    ("Schedule", &["text", "data"]),
    ("CompleteOnceRequest", &["text", "data"]),
    ("PurgeQueueRequest", &["states"]),
];
/// The enum whose unknown names are only reported, because release `566235e` accepts them.
const LENIENT_ENUM: &str = "baton.v1.Instance.Status";

/// The result of a scan. All texts are printable ASCII.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// Descriptions of the parts of the request that have no effect.
    pub(super) findings: Vec<String>,
    /// The error for the first message that has unknown fields and no content.
    pub(super) missing_content: Option<String>,
    /// The error for the first unknown enum name.
    pub(super) invalid_enum: Option<String>,
    /// Whether the request has duplicate fields, or enum names in the wrong case.
    pub(super) needs_normalizing: bool,
}

/// Scans the request `text`, up to the first error that the parser reports anyway.
pub(super) fn scan(text: &[u8], kind: &MessageDescriptor) -> Report {
    let mut scan = Scan::default();
    let mut json = serde_json::Deserializer::from_slice(text);
    let request = Value {
        scan: &mut scan,
        path: &Path::Root,
        shape: Shape::Single(Kind::Message(kind.clone())),
    };
    if request.deserialize(&mut json).is_ok() && json.end().is_err() {
        scan.add(|| "unexpected data after the first JSON object".to_owned());
    }
    if scan.omitted > 0 {
        let more = format!("and {} more", scan.omitted);
        scan.report.findings.push(more);
    }
    scan.report
}

#[derive(Default)]
struct Scan {
    report: Report,
    /// Total length of the findings.
    bytes: usize,
    /// Number of findings that the report omits.
    omitted: usize,
    /// The reported unknown fields, by message. The same mistake in each job of a batch must not crowd out other findings.
    unknown: BTreeSet<(String, String)>,
}

impl Scan {
    fn is_full(&self) -> bool {
        self.bytes >= FINDINGS_BYTES_MAX
    }

    fn add(&mut self, finding: impl FnOnce() -> String) {
        if self.is_full() {
            self.omitted += 1;
            return;
        }
        let finding = finding();
        self.bytes += finding.len();
        self.report.findings.push(finding);
    }

    fn unknown_field(&mut self, message: &MessageDescriptor, parent: &Path<'_>, name: &str) {
        match !self.is_full() && self.unknown.insert((message.name().into(), name.into())) {
            true => self.add(|| describe_unknown(message, parent, name)),
            false => self.omitted += 1,
        }
    }

    fn duplicate_field(&mut self, path: &Path<'_>) {
        self.report.needs_normalizing = true;
        self.add(|| format!("duplicate field \"{path}\""));
    }

    fn enum_name(&mut self, kind: &EnumDescriptor, path: &Path<'_>, name: &str) {
        if kind.get_value_by_name(name).is_some() {
            return;
        }
        let describe = || {
            let expected = field_error::accepted(&Kind::Enum(kind.clone()));
            format!(
                "{path}: invalid value \"{}\": expected {expected}",
                Escaped(name)
            )
        };
        if json::enum_value(kind, name).is_some() {
            self.report.needs_normalizing = true;
        } else if kind.full_name() == LENIENT_ENUM {
            self.add(describe);
        } else {
            self.report.invalid_enum.get_or_insert_with(describe);
        }
    }

    /// Scans the fields of one message.
    fn message<'de, A: MapAccess<'de>>(
        &mut self,
        message: &MessageDescriptor,
        path: &Path<'_>,
        mut object: A,
    ) -> Result<(), A::Error> {
        let (mut seen, mut with_value) = (FieldSet::default(), FieldSet::default());
        let mut unknown = Vec::new();
        while let Some(Name(name)) = object.next_key()? {
            let Some(field) = json::field(message, &name) else {
                object.next_value::<IgnoredAny>()?;
                self.unknown_field(message, path, &name);
                if unknown.len() < REFUSAL_FIELDS_MAX {
                    unknown.push(name);
                }
                continue;
            };
            let path = Path::Field(path, &name);
            if seen.contains(&field) {
                self.duplicate_field(&path);
            }
            seen.set(&field, true);
            let has_value = object.next_value_seed(Value {
                scan: self,
                path: &path,
                shape: Shape::of(&field),
            })?;
            with_value.set(&field, has_value);
        }
        if unknown.is_empty() || self.report.missing_content.is_some() {
            return Ok(());
        }
        let is_content = |field: FieldDescriptor, names: &[&str]| {
            with_value.contains(&field) && names.contains(&field.name())
        };
        if let Some((_, names)) = CONTENT.iter().find(|(of, _)| *of == message.name())
            && !message.fields().any(|field| is_content(field, names))
        {
            let unknown = unknown
                .iter()
                .map(|name| describe_unknown(message, path, name));
            let names = names
                .iter()
                .map(|name| format!("\"{}\"", Path::Field(path, name)));
            self.report.missing_content = Some(format!(
                "{}: a request with unknown fields must set {}",
                unknown.collect::<Vec<_>>().join(", "),
                names.collect::<Vec<_>>().join(" or "),
            ));
        }
        Ok(())
    }

    /// Scans the entries of a map, whose values are scalars.
    fn map<'de, A: MapAccess<'de>>(
        &mut self,
        path: &Path<'_>,
        mut object: A,
    ) -> Result<(), A::Error> {
        let mut seen = BTreeSet::new();
        while let Some((Name(key), IgnoredAny)) = object.next_entry()? {
            if let Some(key) = seen.replace(key) {
                self.duplicate_field(&Path::Field(path, &key));
            }
        }
        Ok(())
    }
}

fn describe_unknown(message: &MessageDescriptor, parent: &Path<'_>, name: &str) -> String {
    let unknown = format!("unknown field \"{}\"", Path::Field(parent, name));
    match suggestion::closest(message, name) {
        Some(field) => format!("{unknown} (did you mean \"{}\"?)", field.name()),
        None => unknown,
    }
}

/// A set of the fields of one message. A test checks that all field numbers fit.
#[derive(Default)]
struct FieldSet(u128);

impl FieldSet {
    fn contains(&self, field: &FieldDescriptor) -> bool {
        self.0 >> field.number() & 1 == 1
    }

    fn set(&mut self, field: &FieldDescriptor, is_member: bool) {
        self.0 = self.0 & !(1 << field.number()) | u128::from(is_member) << field.number();
    }
}

/// A key of a JSON object. A bare `Cow` would always be copied.
#[derive(Deserialize)]
pub(super) struct Name<'a>(#[serde(borrow)] pub(super) Cow<'a, str>);

/// The location of a value, which displays as in `jobs[2].text`.
enum Path<'a> {
    Root,
    Field(&'a Path<'a>, &'a str),
    Index(&'a Path<'a>, usize),
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Field(Self::Root, name) => Escaped(name).fmt(f),
            Self::Field(parent, name) => write!(f, "{parent}.{}", Escaped(name)),
            Self::Index(parent, index) => write!(f, "{parent}[{index}]"),
        }
    }
}

/// Displays a client's text as printable ASCII of bounded length.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut length = 0;
        for escaped in self.0.chars().map(char::escape_default) {
            length += escaped.len();
            if length > NAME_BYTES_MAX {
                return f.write_str("...");
            }
            escaped.fmt(f)?;
        }
        Ok(())
    }
}

/// The expected form of a JSON value.
enum Shape {
    Single(Kind),
    List(Kind),
    Map,
}

impl Shape {
    fn of(field: &FieldDescriptor) -> Self {
        match field.kind() {
            _ if field.is_map() => Self::Map,
            kind if field.is_list() => Self::List(kind),
            kind => Self::Single(kind),
        }
    }
}

/// Scans one JSON value. Yields false for `null` and for an empty array.
struct Value<'a> {
    scan: &'a mut Scan,
    path: &'a Path<'a>,
    shape: Shape,
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<bool, D::Error> {
        match self.shape {
            Shape::Single(Kind::Message(_) | Kind::Enum(_)) | Shape::List(_) | Shape::Map => {
                json.deserialize_any(self)
            }
            Shape::Single(_) => Ok(Option::<IgnoredAny>::deserialize(json)?.is_some()),
        }
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a message, a list or an enum value")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_u64<E>(self, _: u64) -> Result<bool, E> {
        Ok(true)
    }

    fn visit_i64<E>(self, _: i64) -> Result<bool, E> {
        Ok(true)
    }

    fn visit_str<E>(self, name: &str) -> Result<bool, E> {
        if let Shape::Single(Kind::Enum(kind)) = &self.shape {
            self.scan.enum_name(kind, self.path, name);
        }
        Ok(true)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<bool, A::Error> {
        let Shape::List(kind) = self.shape else {
            return IgnoredAny.visit_seq(array).map(|_| true);
        };
        let mut length = 0;
        loop {
            let element = Value {
                scan: self.scan,
                path: &Path::Index(self.path, length),
                shape: Shape::Single(kind.clone()),
            };
            if array.next_element_seed(element)?.is_none() {
                return Ok(length > 0);
            }
            length += 1;
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<bool, A::Error> {
        match &self.shape {
            Shape::Single(Kind::Message(kind)) => self.scan.message(kind, self.path, object)?,
            _ => self.scan.map(self.path, object)?,
        }
        Ok(true)
    }
}
