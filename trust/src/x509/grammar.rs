//! The encoding that Go requires of a certificate and of the extensions that it decodes. x509-parser is more lenient.
//!
//! Go ignores data after the last field that it needs. So do these rules, unless x509-parser could mistake that data for an
//! optional field.

use x509_parser::prelude::{ASN1Time, FromDer};

use super::der::{
    self, BIT_STRING, BOOLEAN, GENERALIZED_TIME, INTEGER, OCTET_STRING, OID, SEQUENCE, SET,
    UTC_TIME,
};
use Rule::{Any, Either, End, Fields, List, Optional, Value};

/// Describes one DER element, which starts with the given byte.
pub(super) enum Rule {
    Any,
    /// An element whose contents satisfy the predicate.
    Value(u8, fn(&[u8]) -> bool),
    /// An element whose contents start with these elements.
    Fields(u8, &'static [Rule]),
    /// An element that consists of any number of such elements.
    List(u8, &'static Rule),
    /// An element that is absent if the next tag differs.
    Optional(&'static Rule),
    Either(&'static Rule, &'static Rule),
    /// No further element.
    End,
}

const FLAG: Rule = Value(BOOLEAN, is_boolean);
const NUMBER: Rule = Value(INTEGER, is_minimal_integer);
const BITS: Rule = Value(BIT_STRING, has_zero_padding);
const BYTES: Rule = Value(OCTET_STRING, |_| true);
const ID: Rule = Value(OID, |it| is_oid(it, 31));
const TIME: Rule = Either(
    &Value(UTC_TIME, |it| is_time(it, 12) || is_time(it, 10)),
    &Value(GENERALIZED_TIME, |it| is_time(it, 14)),
);
const ALGORITHM: Rule = Fields(SEQUENCE, &[ID, Optional(&Any)]);
const NAME: Rule = List(SEQUENCE, &List(SET, &Fields(SEQUENCE, &[ID, Any])));
const EXTENSION: Rule = Fields(SEQUENCE, &[ID, Optional(&FLAG), BYTES]);
const URI: Rule = Value(0x86, |_| true);
const SUBTREE: Rule = Fields(SEQUENCE, &[Any]);

const TO_BE_SIGNED: Rule = Fields(
    SEQUENCE,
    &[
        Optional(&Fields(0xa0, &[NUMBER])),
        NUMBER,
        ALGORITHM,
        NAME,
        Fields(SEQUENCE, &[TIME, TIME]),
        NAME,
        Fields(SEQUENCE, &[ALGORITHM, BITS]),
        Optional(&Value(0x81, |_| true)),
        Optional(&Value(0x82, |_| true)),
        Optional(&Fields(0xa3, &[List(SEQUENCE, &EXTENSION)])),
        End,
    ],
);

pub(super) const CERTIFICATE: Rule = Fields(SEQUENCE, &[TO_BE_SIGNED, ALGORITHM, BITS]);

/// A positive modulus and a positive exponent that fits in 64 bits.
pub(super) const RSA_KEY: Rule = Fields(
    SEQUENCE,
    &[
        Value(INTEGER, is_positive),
        Value(INTEGER, |it| is_positive(it) && it.len() <= 8),
    ],
);

/// Returns the rule for the value of the extension with this encoded OID, or `None` if Go does not decode that extension.
pub(super) fn extension(oid: &[u8]) -> Option<&'static Rule> {
    const POLICY: Rule = Value(OID, |it| is_oid(it, usize::MAX));
    // Only a full name is allowed as a distribution point, not one that is relative to the CRL's issuer.
    const POINT: Rule = Fields(0xa0, &[List(0xa0, &Any)]);
    Some(match oid {
        // Subject key identifier.
        [0x55, 0x1d, 14] => &BYTES,
        // Key usage.
        [0x55, 0x1d, 15] => &BITS,
        // Subject alternative names.
        [0x55, 0x1d, 17] => &List(SEQUENCE, &Any),
        // Basic constraints.
        [0x55, 0x1d, 19] => &Fields(SEQUENCE, &[Optional(&FLAG), Optional(&NUMBER), End]),
        // Name constraints.
        [0x55, 0x1d, 30] => &Fields(
            SEQUENCE,
            &[
                Optional(&List(0xa0, &SUBTREE)),
                Optional(&List(0xa1, &SUBTREE)),
                End,
            ],
        ),
        // CRL distribution points.
        [0x55, 0x1d, 31] => &List(SEQUENCE, &Fields(SEQUENCE, &[Optional(&POINT)])),
        // Certificate policies.
        [0x55, 0x1d, 32] => &List(SEQUENCE, &Fields(SEQUENCE, &[POLICY])),
        // Policy mappings.
        [0x55, 0x1d, 33] => &List(SEQUENCE, &Fields(SEQUENCE, &[POLICY, POLICY])),
        // Authority key identifier.
        [0x55, 0x1d, 35] => &Fields(SEQUENCE, &[Optional(&Any)]),
        // Policy constraints.
        [0x55, 0x1d, 36] => &Fields(
            SEQUENCE,
            &[
                Optional(&Value(0x80, is_minimal_integer)),
                Optional(&Value(0x81, is_minimal_integer)),
                End,
            ],
        ),
        // Extended key usage.
        [0x55, 0x1d, 37] => &List(SEQUENCE, &ID),
        // Inhibit anyPolicy.
        [0x55, 0x1d, 54] => &NUMBER,
        // Authority information access.
        [0x2b, 6, 1, 5, 5, 7, 1, 1] => &List(SEQUENCE, &Fields(SEQUENCE, &[ID, Optional(&URI)])),
        _ => return None,
    })
}

/// Returns whether Go accepts an element that is not a string as the value of an attribute in a
/// distinguished name. It validates only the types that it decodes.
pub(super) fn is_attribute_value((tag, contents): der::Element<'_>) -> bool {
    match tag {
        INTEGER => is_minimal_integer(contents) && contents.len() <= 8,
        BOOLEAN => is_boolean(contents),
        BIT_STRING => has_zero_padding(contents),
        OID => is_oid(contents, 31),
        // `TIME` rejects a value whose length does not fit, and x509-parser checks the ranges.
        UTC_TIME | GENERALIZED_TIME => {
            let time = [&[tag, contents.len() as u8], contents].concat();
            TIME.matches(&time) && ASN1Time::from_der(&time).is_ok()
        }
        _ => true,
    }
}

impl Rule {
    /// Returns whether `der` consists of one element, which follows this rule.
    pub(super) fn matches(&self, mut der: &[u8]) -> bool {
        self.read(&mut der) && der.is_empty()
    }

    /// Removes the first element from `der`, and returns whether it follows this rule.
    fn read(&self, der: &mut &[u8]) -> bool {
        match self {
            End => return der.is_empty(),
            Optional(rule) => return !rule.starts(der) || rule.read(der),
            Either(one, other) => return if one.starts(der) { one } else { other }.read(der),
            _ if !self.starts(der) => return false,
            _ => {}
        }
        der::next(der).is_some_and(|(_, mut contents)| match self {
            Value(_, is_valid) => is_valid(contents),
            Fields(_, rules) => rules.iter().all(|rule| rule.read(&mut contents)),
            List(_, rule) => {
                while !contents.is_empty() {
                    if !rule.read(&mut contents) {
                        return false;
                    }
                }
                true
            }
            _ => true,
        })
    }

    /// Returns whether `der` starts with the tag that this rule expects.
    fn starts(&self, der: &[u8]) -> bool {
        match self {
            Value(tag, _) | Fields(tag, _) | List(tag, _) => der.first() == Some(tag),
            _ => !der.is_empty(),
        }
    }
}

fn is_boolean(bytes: &[u8]) -> bool {
    matches!(bytes, [0 | 0xff])
}

fn is_minimal_integer(bytes: &[u8]) -> bool {
    !matches!(bytes, [] | [0, 0..0x80, ..] | [0xff, 0x80..=0xff, ..])
}

fn is_positive(bytes: &[u8]) -> bool {
    is_minimal_integer(bytes) && bytes[0] < 0x80 && bytes != [0]
}

/// The first byte of a bit string is the number of unused bits in the last one.
fn has_zero_padding(bytes: &[u8]) -> bool {
    match bytes {
        [0] => true,
        [unused @ 0..8, .., last] => last.trailing_zeros() >= (*unused).into(),
        _ => false,
    }
}

/// Returns whether every component is minimally encoded in base 128, and has at most `bits_max` bits.
fn is_oid(bytes: &[u8], bits_max: usize) -> bool {
    let mut components = bytes.split_inclusive(|byte| *byte < 0x80);
    bytes.last().is_some_and(|last| *last < 0x80)
        && components.all(|digits| {
            let bits = 7 * digits.len() + 1 - (digits[0] & 0x7f).leading_zeros() as usize;
            digits[0] != 0x80 && bits <= bits_max
        })
}

/// Returns whether `text` consists of that many digits and a time zone. x509-parser checks the ranges of the fields.
fn is_time(text: &[u8], digits: usize) -> bool {
    let is_number = |text: &[u8]| text.iter().all(u8::is_ascii_digit);
    match text.split_at_checked(digits) {
        Some((time, b"Z")) => is_number(time),
        Some((time, [b'+' | b'-', offset @ ..])) => {
            is_number(time) && is_number(offset) && offset.len() == 4 && offset != b"0000"
        }
        _ => false,
    }
}
