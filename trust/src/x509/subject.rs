//! Distinguished names. x509-parser silently drops a malformed attribute and all that follow, which could change the common name.

use x509_parser::x509::X509Name;

use super::der::{OID, SEQUENCE, SET, elements};
use super::grammar;

// The tags of string types.
const UTF8_STRING: u8 = 0x0c;
const NUMERIC_STRING: u8 = 0x12;
const PRINTABLE_STRING: u8 = 0x13;
const T61_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const BMP_STRING: u8 = 0x1e;
const STRINGS: [u8; 6] = [
    UTF8_STRING,
    NUMERIC_STRING,
    PRINTABLE_STRING,
    T61_STRING,
    IA5_STRING,
    BMP_STRING,
];

/// The encoding of 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// Returns the last common name, or an empty string if there is none. Returns `None` if any attribute is malformed.
/// As in Go, a value of another type than [`STRINGS`] is allowed, but is never the common name.
pub(super) fn common_name(name: &X509Name<'_>) -> Option<String> {
    let [(SEQUENCE, sets)] = elements(name.as_raw())?[..] else {
        return None;
    };
    let mut common_name = String::new();
    for set in elements(sets)? {
        let (SET, attributes) = set else { return None };
        for attribute in elements(attributes)? {
            let (SEQUENCE, fields) = attribute else {
                return None;
            };
            let [(OID, kind), (tag, value)] = elements(fields)?[..] else {
                return None;
            };
            if STRINGS.contains(&tag) {
                let value = text(tag, value)?;
                if kind == COMMON_NAME {
                    common_name = value;
                }
            } else if !grammar::is_attribute_value((tag, value)) {
                return None;
            }
        }
    }
    Some(common_name)
}

/// Decodes a string of one of the types that Go supports.
fn text(tag: u8, bytes: &[u8]) -> Option<String> {
    let latin1 = |is_allowed: fn(&u8) -> bool| {
        let is_valid = bytes.iter().all(is_allowed);
        is_valid.then(|| bytes.iter().copied().map(char::from).collect())
    };
    match tag {
        UTF8_STRING => String::from_utf8(bytes.to_vec()).ok(),
        T61_STRING => latin1(|_| true),
        IA5_STRING => latin1(u8::is_ascii),
        NUMERIC_STRING => latin1(|byte| byte.is_ascii_digit() || *byte == b' '),
        PRINTABLE_STRING => {
            latin1(|byte| byte.is_ascii_alphanumeric() || b" &'()*+,-./:=?".contains(byte))
        }
        BMP_STRING => {
            let (units, []) = bytes.as_chunks::<2>() else {
                return None;
            };
            let units = units.strip_suffix(&[[0, 0]]).unwrap_or(units).iter();
            let is_character = |it: &char| !matches!(it, '\u{fdd0}'..='\u{fdef}' | '\u{fffe}'..);
            units
                .map(|unit| char::from_u32(u16::from_be_bytes(*unit).into()).filter(is_character))
                .collect()
        }
        _ => None,
    }
}
