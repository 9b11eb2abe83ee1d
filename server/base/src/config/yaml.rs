//! Reads YAML into a tree that keeps the spelling of each scalar, because only a flag's type tells whether `010` is a number.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{DuplicateKeyPolicy, NonFiniteFloatPolicy, Spanned};

/// A value with its position in the source.
pub(super) type Node = Spanned<Value>;
pub(super) type Mapping = BTreeMap<String, Node>;

pub(super) enum Value {
    Null,
    Text(String),
    Bool(bool),
    /// In decimal, without an exponent. Helm renders large integers as floats, such as `8.589934592e+09`.
    Number(String),
    List(Vec<Node>),
    Mapping(Mapping),
}

/// Returns the top-level mapping of each document.
pub(super) fn documents(
    source: &str,
    duplicates: DuplicateKeyPolicy,
) -> Result<Vec<Mapping>, String> {
    let options = serde_saphyr::options! {
        duplicate_keys: duplicates,
        // A token such as `123e4567` is an infinite float.
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
    };
    serde_saphyr::from_str_multiple_with_options(source, options).map_err(|error| error.to_string())
}

/// Returns a scalar as `source` spells it, without any quotes.
pub(super) fn spelling<'a>(node: &'a Node, source: &'a str) -> Option<&'a str> {
    match &node.value {
        Value::Text(text) => Some(text),
        Value::Bool(_) | Value::Number(_) => {
            let span = node.defined.span();
            let rest = source.get(span.byte_offset()? as usize..)?;
            Some(
                rest.get(..span.byte_len()? as usize)?
                    .trim_matches(['"', '\'']),
            )
        }
        Value::Null | Value::List(_) | Value::Mapping(_) => None,
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Text(text.to_owned()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Number(number.to_string()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(Value::Number(number.to_string()))
    }

    fn visit_i128<E>(self, number: i128) -> Result<Value, E> {
        Ok(Value::Number(number.to_string()))
    }

    fn visit_u128<E>(self, number: u128) -> Result<Value, E> {
        Ok(Value::Number(number.to_string()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value, E> {
        Ok(Value::Number(number.to_string()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let items = std::iter::from_fn(|| list.next_element().transpose());
        items.collect::<Result<_, _>>().map(Value::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut mapping = Mapping::new();
        while let Some((key, node)) = entries.next_entry()? {
            mapping.insert(key, node);
        }
        Ok(Value::Mapping(mapping))
    }
}
