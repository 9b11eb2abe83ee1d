//! Makes text safe to show: escapes what would control the terminal, and masks secrets.

use std::fmt::Write as _;

/// Escapes control characters and bidirectional controls, so that untrusted text cannot break a line, reorder it or control the
/// terminal.
pub fn on_one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if is_control(character) {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line
}

/// Like [`on_one_line`], but keeps newlines and tabs. Uses JSON's escapes, so that JSON stays valid.
pub fn for_terminal(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\r' => text.push_str("\\r"),
                _ if is_control(character) && !matches!(character, '\n' | '\t') => {
                    let _ = write!(text, "\\u{:04x}", u32::from(character));
                }
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Returns whether the character is a control character or has the Unicode property `Bidi_Control`.
fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Masks secrets and escapes control characters in a message that may quote the user's input.
pub fn sanitized(message: String) -> String {
    for_terminal(without_secrets(message).as_bytes())
}

/// Returns the error to show for an invalid item of a comma-separated `list` of URLs.
///
/// A comma may have split a password, whose parts [`sanitized`] cannot recognize. If the list may contain a login, the result
/// therefore quotes nothing.
pub fn url_list_error(list: &str, error: String) -> String {
    if list.contains('@') {
        return "invalid URL ***@HOST: the URL must not contain a user or password".to_owned();
    }
    error
}

/// Settings that end up in another setting's value when a script misplaces a quote or a line ending.
const ASSIGNMENTS: [&str; 6] = [
    "PASSWORD=",
    "JWT_TOKEN=",
    "_USER=",
    "-password=",
    "-jwt-token=",
    "--user=",
];

/// Masks the secrets in a message that quotes the user's input.
///
/// Secrets are recognized by their context. A misplaced one is not known as a secret, and masking every occurrence of a password
/// such as `root` would reveal it.
fn without_secrets(mut text: String) -> String {
    mask(&mut text, "PRIVATE KEY-----", |rest| rest.find("-----END"));
    mask(&mut text, "://", |rest| {
        let url = rest.split(char::is_whitespace).next()?;
        url.rfind('@').filter(|end| url[..*end].contains(':'))
    });
    for assignment in ASSIGNMENTS {
        mask(&mut text, assignment, |rest| {
            let line = rest.lines().next()?;
            // Keep the explanation that follows a quoted value.
            let ends = ["\": ", "\" for "].map(|end| line.rfind(end));
            ends.into_iter().flatten().min().or(Some(line.len()))
        });
    }
    text
}

/// After each `marker`, masks as many bytes as `length` finds in the remaining text.
fn mask(text: &mut String, marker: &str, length: impl Fn(&str) -> Option<usize>) {
    let mut start = 0;
    while let Some(at) = text[start..].find(marker) {
        start += at + marker.len();
        if let Some(length) = length(&text[start..]) {
            text.replace_range(start..start + length, "***");
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::inputs;

    use super::*;

    #[test]
    fn no_message_can_control_the_terminal() {
        let samples = ["a\x1b[0m\r\u{9b}\u{202e}\n", "\"x://é:é@h PASSWORD=é\": a"];
        for input in inputs(&samples.map(str::as_bytes), 5_000) {
            let masked = sanitized(String::from_utf8_lossy(&input).into_owned());
            let text = for_terminal(&input) + &masked;
            assert!(!text.replace(['\n', '\t'], "").contains(is_control));
        }
    }
}
