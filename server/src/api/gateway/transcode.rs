//! Converts between JSON and protobuf in one pass, without building a dynamic message.
//!
//! Only regular input is converted. Anything that needs a warning, an error or leniency yields `None`, and is left to
//! [reflection](super::json), which defines the mapping.

use std::collections::BTreeSet;
use std::fmt;
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::field_scan::Name;

/// Messages that are nested deeper are irregular. A transaction can contain itself.
const DEPTH_MAX: usize = 5;

/// The fields of a message type.
pub(super) struct Schema(Vec<Field>);

struct Field {
    number: u32,
    name: String,
    camel_name: String,
    /// Identifies the field, or its oneof, in a set.
    bit: u128,
    kind: Kind,
    /// The fields of a message or a map entry.
    nested: Schema,
    is_list: bool,
    is_map: bool,
    omits_default: bool,
}

impl Schema {
    pub(super) fn of(message: &MessageDescriptor) -> Self {
        Self::at(message, 0)
    }

    fn at(message: &MessageDescriptor, depth: usize) -> Self {
        let fields = message
            .fields()
            .filter(|it| depth < DEPTH_MAX && !it.is_packed());
        Self(fields.map(|it| Field::of(&it, depth)).collect())
    }

    /// Converts one JSON object.
    pub(super) fn to_protobuf(&self, text: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity(text.len());
        let mut json = serde_json::Deserializer::from_slice(text);
        json.deserialize_map(Object(self, &mut out)).ok()?;
        json.end().ok().map(|()| out)
    }

    /// Converts a message that has no maps, and its fields in order.
    pub(super) fn to_json(&self, message: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity(message.len() + 96);
        self.write_json(message, &mut out).map(|()| out)
    }

    /// Like [`to_json`](Self::to_json), but appends to `out`, even if it fails.
    pub(super) fn write_json(&self, mut message: &[u8], out: &mut Vec<u8>) -> Option<()> {
        out.push(b'{');
        let mut previous = 0;
        while !message.is_empty() {
            let (number, _) = decode_key(&mut message).ok()?;
            let field = self.0.iter().find(|it| it.number == number && !it.is_map)?;
            if number > previous {
                out.extend((previous > 0).then_some(b','));
                out.push(b'"');
                out.extend_from_slice(field.name.as_bytes());
                out.extend_from_slice(b"\":");
                out.extend(field.is_list.then_some(b'['));
            } else if number == previous && field.is_list {
                // Reopens the list.
                *out.last_mut()? = b',';
            } else {
                return None;
            }
            previous = number;
            field.write_json(&mut message, out)?;
            out.extend(field.is_list.then_some(b']'));
        }
        out.push(b'}');
        Some(())
    }
}

impl Field {
    fn of(field: &FieldDescriptor, depth: usize) -> Self {
        let first = field.containing_oneof().and_then(|it| it.fields().next());
        let kind = field.kind();
        Self {
            number: field.number(),
            name: field.name().to_owned(),
            camel_name: field.json_name().to_owned(),
            bit: 1 << first.as_ref().unwrap_or(field).number(),
            nested: kind
                .as_message()
                .map_or(Schema(Vec::new()), |it| Schema::at(it, depth + 1)),
            kind,
            is_list: field.is_list(),
            is_map: field.is_map(),
            omits_default: !(field.supports_presence() || field.is_list() || field.is_map()),
        }
    }

    fn write_json(&self, message: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
        let number = decode_varint(message)
            .ok()
            .filter(|it| *it != 0 || !self.omits_default)?;
        let mut content = || message.split_off(..usize::try_from(number).ok()?);
        match &self.kind {
            Kind::Bool => write!(out, "{}", number != 0).ok(),
            Kind::Uint32 => write!(out, "{number}").ok(),
            Kind::Uint64 => write!(out, "\"{number}\"").ok(),
            Kind::Int64 => write!(out, "\"{}\"", number as i64).ok(),
            Kind::Enum(kind) => write!(out, "\"{}\"", kind.get_value(number as i32)?.name()).ok(),
            Kind::Bytes => write_base64(content()?, out),
            Kind::String => serde_json::to_writer(out, str::from_utf8(content()?).ok()?).ok(),
            Kind::Message(_) => self.nested.write_json(content()?, out),
            _ => None,
        }
    }

    fn put_number(&self, number: u64, out: &mut Vec<u8>) {
        if number != 0 || !self.omits_default {
            encode_key(self.number, WireType::Varint, out);
            encode_varint(number, out);
        }
    }

    fn put_bytes(&self, bytes: &[u8], out: &mut Vec<u8>) {
        if !bytes.is_empty() || !self.omits_default {
            encode_key(self.number, WireType::LengthDelimited, out);
            encode_varint(bytes.len() as u64, out);
            out.extend_from_slice(bytes);
        }
    }

    /// Like [`put_bytes`](Self::put_bytes), but decodes straight into `out`.
    fn put_base64(&self, text: &str, out: &mut Vec<u8>) -> Option<()> {
        if !text.is_empty() || !self.omits_default {
            let length = text.trim_end_matches('=').len() * 3 / 4;
            encode_key(self.number, WireType::LengthDelimited, out);
            encode_varint(length as u64, out);
            let end = out.len() + length;
            STANDARD.decode_vec(text, out).ok()?;
            return (out.len() == end).then_some(());
        }
        Some(())
    }
}

fn write_base64(bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let start = out.len() + 1;
    let end = start + base64::encoded_len(bytes.len(), true)?;
    // The first and the last of these quotes remain.
    out.resize(end + 1, b'"');
    STANDARD.encode_slice(bytes, &mut out[start..end]).ok()?;
    Some(())
}

fn irregular<E: Error>() -> E {
    E::custom("irregular input")
}

/// Appends the fields of a message to a buffer.
struct Object<'a>(&'a Schema, &'a mut Vec<u8>);

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let Self(Schema(fields), out) = self;
        let mut seen = 0;
        while let Some(Name(name)) = object.next_key()? {
            let field = fields
                .iter()
                .find(|it| it.name == name || it.camel_name == name);
            let field = field
                .filter(|it| seen & it.bit == 0)
                .ok_or_else(irregular)?;
            seen |= field.bit;
            let is_list = field.is_list;
            object.next_value_seed(Value {
                field,
                is_list,
                out,
            })?;
        }
        Ok(())
    }
}

/// Appends the value of a field, or one element of it, to a buffer.
struct Value<'a> {
    field: &'a Field,
    is_list: bool,
    out: &'a mut Vec<u8>,
}

impl<'a> Value<'a> {
    fn single(field: &'a Field, out: &'a mut Vec<u8>) -> Self {
        let is_list = false;
        Self {
            field,
            is_list,
            out,
        }
    }

    fn number<E: Error>(self, number: Option<u64>) -> Result<(), E> {
        self.field
            .put_number(number.ok_or_else(irregular)?, self.out);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        match self.is_list {
            true => json.deserialize_seq(self),
            false => json.deserialize_any(self),
        }
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        let is_valid = matches!(self.field.kind, Kind::Bool);
        self.number(is_valid.then_some(value.into()))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        let is_valid = matches!(self.field.kind, Kind::Int64);
        self.number(is_valid.then_some(value as u64))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        let is_valid = match self.field.kind {
            Kind::Uint64 => true,
            Kind::Uint32 => u32::try_from(value).is_ok(),
            Kind::Int64 => i64::try_from(value).is_ok(),
            _ => false,
        };
        self.number(is_valid.then_some(value))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        let field = self.field;
        match &field.kind {
            Kind::String => field.put_bytes(text.as_bytes(), self.out),
            Kind::Bytes => return field.put_base64(text, self.out).ok_or_else(irregular),
            Kind::Enum(kind) => {
                return self.number(kind.get_value_by_name(text).map(|it| it.number() as u64));
            }
            Kind::Int64 => return self.visit_i64(text.parse().map_err(E::custom)?),
            _ => return self.visit_u64(text.parse().map_err(E::custom)?),
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        if !self.is_list {
            return Err(irregular());
        }
        while list
            .next_element_seed(Value::single(self.field, self.out))?
            .is_some()
        {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let (field, mut nested) = (self.field, Vec::new());
        match (&field.kind, &field.nested.0[..]) {
            (_, [key, value]) if field.is_map => {
                let mut seen = BTreeSet::new();
                while let Some(Name(name)) = object.next_key()? {
                    nested.clear();
                    Value::single(key, &mut nested).visit_str::<A::Error>(&name)?;
                    object.next_value_seed(Value::single(value, &mut nested))?;
                    field.put_bytes(&nested, self.out);
                    if !seen.insert(name) {
                        return Err(irregular());
                    }
                }
            }
            (Kind::Message(_), _) if !field.is_map => {
                Object(&field.nested, &mut nested).visit_map(object)?;
                field.put_bytes(&nested, self.out);
            }
            _ => return Err(irregular()),
        }
        Ok(())
    }
}
