//! Parses the IDs of sessions and leases.

/// Parses a hexadecimal ID, or the decimal one of the HTTP API and of older clients' logs.
///
/// Hexadecimal wins. A random ID has more than 16 decimal digits in 999 of 1,000 cases, and is
/// then too large for that reading.
pub fn parse(text: &str) -> Option<i64> {
    let hexadecimal = i64::from_str_radix(text, 16);
    hexadecimal.or_else(|_| text.parse()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_decimal_only_if_it_cannot_be_hexadecimal() {
        assert_eq!(parse("10"), Some(16));
        assert_eq!(parse("694d7b1c03af2e01"), Some(0x694d_7b1c_03af_2e01));
        assert_eq!(parse(&i64::MAX.to_string()), Some(i64::MAX));
        assert_eq!(parse("web1"), None);
    }
}
