//! Query string and form body parsing, compatible with Go's.

use bytes::Bytes;

use super::error::{self, Refusal, request_error};

/// The recognized parameter names.
const NAMES: [&str; 14] = [
    "dir",
    "noValueOnSuccess",
    "prevExist",
    "prevIndex",
    "prevValue",
    "quorum",
    "recursive",
    "refresh",
    "sorted",
    "stream",
    "ttl",
    "value",
    "wait",
    "waitIndex",
];

/// Parameter values, indexed like [`NAMES`]. The first occurrence of a parameter wins.
#[derive(Debug, Default)]
pub(super) struct Form([Option<Bytes>; NAMES.len()]);

impl Form {
    /// Parses the body and the query string. The body takes precedence.
    pub(super) fn read(body: &[u8], query: &[u8]) -> Result<Self, Refusal> {
        let mut form = Self::default();
        for pair in [body, query].into_iter().flat_map(pairs) {
            form.add(pair)
                .map_err(|why| request_error(error::INVALID_FORM, why))?;
        }
        Ok(form)
    }

    fn add(&mut self, pair: &[u8]) -> Result<(), String> {
        if pair.contains(&b';') {
            return Err("invalid semicolon separator in query".to_owned());
        }
        let mut parts = pair.splitn(2, |byte| *byte == b'=');
        let mut next = || decode(parts.next().unwrap_or_default());
        let (name, value) = (next()?, next()?);
        let known = NAMES.iter().zip(&mut self.0);
        let known = known.filter(|(known, _)| known.as_bytes() == name);
        for (_, place) in known {
            place.get_or_insert_with(|| value.clone().into());
        }
        Ok(())
    }

    pub(super) fn get(&self, name: &str) -> Option<&Bytes> {
        let at = NAMES.iter().position(|known| *known == name)?;
        self.0[at].as_ref()
    }

    /// Parses an unsigned integer parameter, which defaults to 0.
    pub(super) fn number(&self, name: &str, code: u16) -> Result<u64, Refusal> {
        let Some(value) = self.get(name) else {
            return Ok(0);
        };
        let digits = std::str::from_utf8(value).ok();
        let digits = digits.filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        let number = digits.and_then(|digits| digits.parse().ok());
        number.ok_or_else(|| request_error(code, format!("invalid value for \"{name}\"")))
    }

    /// Parses an optional boolean parameter.
    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, Refusal> {
        match self.get(name).map(|value| &value[..]) {
            None => Ok(None),
            Some(b"1" | b"t" | b"T" | b"true" | b"True" | b"TRUE") => Ok(Some(true)),
            Some(b"0" | b"f" | b"F" | b"false" | b"False" | b"FALSE") => Ok(Some(false)),
            Some(_) => {
                // etcd quotes all parameter names except these two.
                let name = match name {
                    "prevExist" | "refresh" => name.to_owned(),
                    _ => format!("\"{name}\""),
                };
                let cause = format!("invalid value for {name}");
                Err(request_error(error::INVALID_FIELD, cause))
            }
        }
    }
}

fn pairs(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let pairs = text.split(|byte| *byte == b'&');
    pairs.filter(|pair| !pair.is_empty())
}

fn decode(text: &[u8]) -> Result<Vec<u8>, String> {
    let mut spaced = text.to_vec();
    for byte in spaced.iter_mut().filter(|byte| **byte == b'+') {
        *byte = b' ';
    }
    unescape(&spaced).map_err(|escape| {
        let escape = String::from_utf8_lossy(escape);
        format!("invalid URL escape {escape:?}")
    })
}

/// Percent-decodes `text`. The error is the invalid escape sequence.
pub(super) fn unescape(text: &[u8]) -> Result<Vec<u8>, &[u8]> {
    let digit = |at: usize| text.get(at).and_then(|byte| char::from(*byte).to_digit(16));
    let mut plain = Vec::with_capacity(text.len());
    let mut at = 0;
    while let Some(byte) = text.get(at) {
        if *byte != b'%' {
            plain.push(*byte);
            at += 1;
            continue;
        }
        let (Some(high), Some(low)) = (digit(at + 1), digit(at + 2)) else {
            return Err(&text[at..text.len().min(at + 3)]);
        };
        plain.push((high << 4 | low) as u8);
        at += 3;
    }
    Ok(plain)
}
