//! Parses sizes in bytes.

use bytesize::ByteSize;

/// Parses a size such as `4096`, `1.5GB` or `10Mi`, rounded down to whole bytes. As in Kubernetes,
/// units with an `i` are powers of 1024 and the others of 1000.
///
/// The error states the rule. The caller adds the flag and its value.
pub fn parse(text: &str) -> Result<u64, &'static str> {
    match text.parse() {
        // bytesize saturates on overflow.
        Ok(ByteSize::MAX) => Err("the size must be less than 16 EiB"),
        Ok(ByteSize(bytes)) => Ok(bytes),
        Err(_) => Err("expected a number of bytes, such as 4096, 500kB, 1.5GB or 8GiB"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_or_binary_units() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("100B", 100),
            ("2k", 2000),
            ("500kB", 500_000),
            ("512 m", 512_000_000),
            ("8G", 8_000_000_000),
            ("1.5GB", 1_500_000_000),
            ("10MiB", 10 << 20),
            ("10 mi", 10 << 20),
            ("2Gi", 2 << 30),
            ("1.6GiB", 1_717_986_918),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn a_malformed_size_is_rejected() {
        for text in ["", "MiB", "-1", "1.2.3", "1,000", "10XB", "1e3"] {
            assert!(parse(text).unwrap_err().contains("such as"), "{text}");
        }
    }

    #[test]
    fn a_size_that_overflows_is_rejected() {
        for text in ["99999999TiB", "16EiB", "18446744073709551616"] {
            assert!(parse(text).unwrap_err().contains("less than"), "{text}");
        }
    }
}
