//! Decodes text files in the encodings that editors and shells save.

use std::io;
use std::path::Path;

use crate::bounded;

/// Reads a UTF-8 or UTF-16 file of [limited size](bounded), without its byte order mark.
pub fn read_file(path: &Path) -> io::Result<String> {
    let bytes = decode(bounded::read_file(path)?).map_err(io::Error::other)?;
    let text =
        String::from_utf8(bytes).map_err(|_| io::Error::other(refusal("not valid UTF-8")))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Converts UTF-16 to UTF-8, and keeps the bytes of any other supported encoding.
pub fn decode(file: Vec<u8>) -> Result<Vec<u8>, String> {
    // These would decode without an error, to text with a NUL beside each character.
    if let [0xff, 0xfe, 0, 0, ..]
    | [0, 0, 0xfe, 0xff, ..]
    | [1..=0x7f, 0, 1..=0x7f, 0, ..]
    | [0, 1..=0x7f, 0, 1..=0x7f, ..] = file[..]
    {
        return Err(refusal("UTF-32, or UTF-16 without a byte order mark"));
    }
    let text = match file[..] {
        [0xff, 0xfe, ..] => String::from_utf16le(&file),
        [0xfe, 0xff, ..] => String::from_utf16be(&file),
        _ => return Ok(file),
    };
    text.map(String::into_bytes)
        .map_err(|_| refusal("truncated or invalid UTF-16"))
}

fn refusal(cause: &str) -> String {
    format!("the input is {cause}: save it as UTF-8")
}

/// Returns a warning if a password has white space at either end, which an editor does not show.
pub fn padded_password_warning(password: &str) -> Option<&'static str> {
    (password != password.trim()).then_some(
        "the password starts or ends with white space, which every login must then include",
    )
}
