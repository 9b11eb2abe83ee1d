//! A serde deserializer for configuration keys. The target type decides how a value is parsed: `25` can be a number or a
//! string.

use std::collections::{BTreeMap, btree_map};
use std::fmt;

use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, Error as _, MapAccess, Visitor};
use serde::forward_to_deserialize_any;

use super::Texts;

/// Maximum number of segments in a key. It bounds the deserializer's recursion; real types are never nested this deeply.
const DEPTH_MAX: usize = 32;

/// Deserializes the keys into `T`.
///
/// # Errors
/// A [`DecodeError`] that names the offending key.
pub(super) fn read<T: DeserializeOwned>(texts: &Texts) -> Result<T, DecodeError> {
    let mut group = Group::new();
    for (key, text) in texts {
        insert(&mut group, key, text)?;
    }
    T::deserialize(Node::Group(group))
}

/// A deserialization error and the key that caused it.
#[derive(Debug, PartialEq)]
pub(super) struct DecodeError {
    key: String,
    why: String,
}

impl DecodeError {
    fn within(mut self, part: &str) -> Self {
        self.key = match self.key.is_empty() {
            true => part.to_owned(),
            false => format!("{part}/{}", self.key),
        };
        self
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.why)
    }
}

impl std::error::Error for DecodeError {}

impl serde::de::Error for DecodeError {
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self {
            key: String::new(),
            why: why.to_string(),
        }
    }
}

/// A node of the key tree: a value, or the children under a `/`.
enum Node<'de> {
    Text(&'de str),
    Group(Group<'de>),
}

type Group<'de> = BTreeMap<&'de str, Node<'de>>;

fn insert<'de>(
    mut group: &mut Group<'de>,
    key: &'de str,
    text: &'de str,
) -> Result<(), DecodeError> {
    let error = |why: &str| Err(DecodeError::custom(why).within(key));
    if key.split('/').count() > DEPTH_MAX {
        return Err(DecodeError::custom(format!(
            "a key has more than {DEPTH_MAX} segments"
        )));
    }
    let (parents, name) = key.rsplit_once('/').unwrap_or(("", key));
    for parent in parents.split('/').filter(|_| key.contains('/')) {
        let node = group
            .entry(parent)
            .or_insert_with(|| Node::Group(Group::new()));
        match node {
            Node::Group(inner) => group = inner,
            Node::Text(_) => return error("a parent of this key also has a value"),
        }
    }
    match group.insert(name, Node::Text(text)) {
        None => Ok(()),
        Some(_) => error("this key has both a value and child keys"),
    }
}

/// Returns a parse error that quotes the value, truncated to 40 characters.
fn parse_error(text: &str, error: &dyn fmt::Display) -> DecodeError {
    let shown: String = text.chars().take(40).collect();
    let more = if shown.len() < text.len() { "…" } else { "" };
    DecodeError::custom(format!("{shown:?}{more}: {error}"))
}

/// Parses the whole of `text` as JSON.
fn json<'de, T>(
    text: &'de str,
    read: impl FnOnce(
        &mut serde_json::Deserializer<serde_json::de::StrRead<'de>>,
    ) -> serde_json::Result<T>,
) -> Result<T, DecodeError> {
    let mut json = serde_json::Deserializer::from_str(text);
    let value = read(&mut json).and_then(|value| json.end().map(|()| value));
    value.map_err(|error| parse_error(text, &error))
}

macro_rules! from_text {
    ($($method:ident $visit:ident $type:ty;)*) => {
        $(
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
                match self {
                    Node::Text(text) => match text.trim().parse::<$type>() {
                        Ok(value) => visitor.$visit(value),
                        Err(error) => Err(parse_error(text, &error)),
                    },
                    group => group.deserialize_any(visitor),
                }
            }
        )*
    };
}

macro_rules! from_json {
    ($($method:ident($($argument:ident: $type:ty),*);)*) => {
        $(
            fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, DecodeError> {
                match self {
                    Node::Text(text) => json(text, |json| json.$method($($argument,)* visitor)),
                    group => group.deserialize_any(visitor),
                }
            }
        )*
    };
}

macro_rules! from_string {
    ($($method:ident)*) => {
        $(
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
                match self {
                    Node::Text(text) => visitor.visit_borrowed_str(text),
                    group => group.deserialize_any(visitor),
                }
            }
        )*
    };
}

impl<'de> Deserializer<'de> for Node<'de> {
    type Error = DecodeError;

    from_text! {
        deserialize_bool visit_bool bool;
        deserialize_i8 visit_i8 i8;
        deserialize_i16 visit_i16 i16;
        deserialize_i32 visit_i32 i32;
        deserialize_i64 visit_i64 i64;
        deserialize_i128 visit_i128 i128;
        deserialize_u8 visit_u8 u8;
        deserialize_u16 visit_u16 u16;
        deserialize_u32 visit_u32 u32;
        deserialize_u64 visit_u64 u64;
        deserialize_u128 visit_u128 u128;
        deserialize_f32 visit_f32 f32;
        deserialize_f64 visit_f64 f64;
    }

    from_string! {
        deserialize_char deserialize_str deserialize_string deserialize_bytes deserialize_byte_buf deserialize_identifier
    }

    from_json! {
        deserialize_seq();
        deserialize_tuple(length: usize);
        deserialize_tuple_struct(name: &'static str, length: usize);
        deserialize_map();
        deserialize_struct(name: &'static str, fields: &'static [&'static str]);
    }

    forward_to_deserialize_any! { unit unit_struct ignored_any }

    /// Without a type hint, parses the value as JSON and falls back to a string.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self {
            Self::Text(text) => match serde_json::from_str::<serde_json::Value>(text) {
                Ok(value) => value.deserialize_any(visitor).map_err(DecodeError::custom),
                Err(_) => visitor.visit_borrowed_str(text),
            },
            Self::Group(group) => visitor.visit_map(Members::new(group)),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        match self {
            Self::Text(text) if text.trim_start().starts_with('{') => {
                json(text, |json| json.deserialize_enum(name, variants, visitor))
            }
            Self::Text(text) => visitor.visit_enum(BorrowedStrDeserializer::new(text.trim())),
            Self::Group(group) => {
                visitor.visit_enum(MapAccessDeserializer::new(Members::new(group)))
            }
        }
    }
}

struct Members<'de> {
    rest: btree_map::IntoIter<&'de str, Node<'de>>,
    value: Option<(&'de str, Node<'de>)>,
}

impl<'de> Members<'de> {
    fn new(group: Group<'de>) -> Self {
        Self {
            rest: group.into_iter(),
            value: None,
        }
    }
}

impl<'de> MapAccess<'de> for Members<'de> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, DecodeError> {
        let Some((name, node)) = self.rest.next() else {
            return Ok(None);
        };
        self.value = Some((name, node));
        let key = seed.deserialize(Node::Text(name));
        key.map(Some).map_err(|error| error.within(name))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, DecodeError> {
        let Some((name, node)) = self.value.take() else {
            return Err(DecodeError::custom("a value was requested before its key"));
        };
        seed.deserialize(node).map_err(|error| error.within(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(deny_unknown_fields)]
    struct Settings {
        workers: u16,
        #[serde(default)]
        name: Option<String>,
        #[serde(default)]
        hosts: Vec<String>,
        #[serde(default)]
        level: Level,
        #[serde(default)]
        limits: BTreeMap<String, Limit>,
    }

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(rename_all = "lowercase")]
    enum Level {
        #[default]
        Low,
        High(u8),
    }

    #[derive(Debug, Deserialize, PartialEq)]
    struct Limit {
        rate: f64,
        is_hard: bool,
    }

    fn settings(texts: &[(&str, &str)]) -> Result<Settings, String> {
        let texts = texts
            .iter()
            .map(|(key, text)| ((*key).to_owned(), (*text).to_owned()));
        read(&texts.collect()).map_err(|error| error.to_string())
    }

    #[test]
    fn values_are_parsed_by_their_target_type() {
        let limit = |rate| Limit {
            rate,
            is_hard: true,
        };
        let texts = [
            ("workers", "25\n"),
            ("name", "25"),
            ("hosts", r#"["a", "b"]"#),
            ("level/high", "3"),
            ("limits/ann/rate", "0.5"),
            ("limits/ann/is_hard", "true"),
            ("limits/bob", r#"{"rate": 2, "is_hard": true}"#),
        ];
        let expected = Settings {
            workers: 25,
            name: Some("25".to_owned()),
            hosts: vec!["a".to_owned(), "b".to_owned()],
            level: Level::High(3),
            limits: [
                ("ann".to_owned(), limit(0.5)),
                ("bob".to_owned(), limit(2.0)),
            ]
            .into(),
        };
        assert_eq!(settings(&texts), Ok(expected));
        let low = settings(&[("workers", "1"), ("level", "low")]).unwrap();
        assert_eq!((low.level, low.name), (Level::Low, None));
    }

    #[test]
    fn an_error_names_the_key() {
        let error = |texts: &[(&str, &str)]| settings(texts).unwrap_err();
        assert!(error(&[("workers", "ten")]).starts_with("workers: \"ten\": "));
        assert!(error(&[("limits/ann/rate", "x")]).starts_with("limits/ann/rate: "));
        assert!(error(&[("hosts", "a, b")]).starts_with("hosts: \"a, b\": "));
        assert!(error(&[]).contains("missing field `workers`"));
        assert!(error(&[("workers", "1"), ("wrokers", "2")]).starts_with("wrokers: unknown field"));
        assert!(error(&[("a", "1"), ("a/b", "2")]).starts_with("a/b: a parent of this key"));
        assert!(error(&[(&"/".repeat(1_000_000), "")]).ends_with("more than 32 segments"));
    }
}
