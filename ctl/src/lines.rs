//! Decodes the input of `queue push --lines`. It imports nothing from this crate, because a fuzz
//! target includes this file.

use baton_cli_common::text::decode;

/// The byte order mark in UTF-8.
pub const BOM: &[u8] = "\u{feff}".as_bytes();

/// Splits a text file into its non-blank lines, without line endings and byte order marks. UTF-16 is converted to UTF-8; the
/// bytes of any other encoding are kept.
pub fn lines(file: Vec<u8>) -> Result<Vec<Vec<u8>>, String> {
    let text = decode(file)?;
    // Spreadsheets on macOS can still end lines with a lone carriage return.
    let separator = if text.contains(&b'\n') { b'\n' } else { b'\r' };
    let lines = text.split(|byte| *byte == separator).map(|line| {
        // Concatenated files have a byte order mark on later lines too.
        let mut line = line.strip_prefix(BOM).unwrap_or(line);
        while let [rest @ .., b'\r'] = line {
            line = rest;
        }
        line
    });
    let lines = lines.filter(|line| !line.trim_ascii().is_empty());
    Ok(lines.map(<[u8]>::to_vec).collect())
}

/// Checks that no line of arbitrary input is empty or keeps its line ending. Called by a test and by a target in `tools/fuzz/`.
#[cfg(any(test, fuzzing))]
pub fn fuzz(input: &[u8]) {
    for line in lines(input.to_vec()).unwrap_or_default() {
        assert!(!line.is_empty() && !line.contains(&b'\n') && !line.ends_with(b"\r"));
    }
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::inputs;

    use super::*;

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn a_file_has_the_same_lines_however_it_was_saved() {
        for file in [
            Vec::from(" a\né "),
            Vec::from("\u{feff} a\r\n\r\n \t\r\né \r\n"),
            Vec::from("\u{feff} a\r\r\n\u{feff}é \r\n"),
            Vec::from(" a\ré \r"),
            utf16("\u{feff} a\r\né \r\n", u16::to_le_bytes),
            utf16("\u{feff} a\r\né \r\n", u16::to_be_bytes),
        ] {
            let found = lines(file.clone()).expect("lines");
            assert_eq!(found, [Vec::from(" a"), Vec::from("é ")], "{file:?}");
        }
    }

    #[test]
    fn an_unreadable_file_is_rejected_with_its_encoding() {
        for (file, cause) in [
            (utf16("a\n", u16::to_le_bytes), "without a byte order mark"),
            (utf16("a\n", u16::to_be_bytes), "without a byte order mark"),
            (b"\xff\xfea\0b".to_vec(), "invalid UTF-16"),
            (b"\xff\xfe\0\xd8".to_vec(), "invalid UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), "UTF-32"),
        ] {
            let text = lines(file).expect_err("an error");
            assert!(text.contains(cause), "{text}");
        }
    }

    #[test]
    fn no_line_is_empty_or_keeps_its_line_ending() {
        let samples: [&[u8]; 3] = [b"\xef\xbb\xbfa\r\n\r\nb", b"\xff\xfea\0\r\0\n\0", b"\xe9\r"];
        for input in inputs(&samples, 5_000) {
            fuzz(&input);
        }
    }
}
