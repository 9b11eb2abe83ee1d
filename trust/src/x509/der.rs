//! Strict DER. x509-parser also accepts some BER, and ignores the class of many tags.

// The first bytes of elements.
pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const NULL: u8 = 0x05;
pub(crate) const OID: u8 = 0x06;
pub(crate) const UTC_TIME: u8 = 0x17;
pub(crate) const GENERALIZED_TIME: u8 = 0x18;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;

/// An element's first byte and its contents.
pub(crate) type Element<'a> = (u8, &'a [u8]);

/// Removes the first element from `der`. Its tag must be one byte, and its length definite and minimally encoded.
pub(crate) fn next<'a>(der: &mut &'a [u8]) -> Option<Element<'a>> {
    let (&[tag, first], rest) = der.split_first_chunk()?;
    if tag & 0x1f == 0x1f {
        return None;
    }
    let (length, rest) = match first {
        0..=0x7f => (first.into(), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked((first - 0x80).into())?;
            let append = |length: usize, digit: &u8| length << 8 | usize::from(*digit);
            let length = digits.iter().fold(0, append);
            (digits[0] != 0 && length >= 0x80).then_some((length, rest))?
        }
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(length)?;
    *der = rest;
    Some((tag, contents))
}

/// Splits `der` into its elements.
pub(crate) fn elements(mut der: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut elements = Vec::new();
    while !der.is_empty() {
        elements.push(next(&mut der)?);
    }
    Some(elements)
}

/// Returns the elements of the sequence that starts `der`.
pub(crate) fn fields(mut der: &[u8]) -> Option<Vec<Element<'_>>> {
    elements(next(&mut der)?.1)
}
