//! Parses client configuration files, such as `client.env`: variables in shell syntax.

use std::collections::BTreeMap;
use std::path::Path;

/// Returns the variables in `text`, the content of `file`. Values are unquoted, and never expanded.
pub fn parse(file: &Path, text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut variables = BTreeMap::new();
    for (number, line) in (1..).zip(text.lines().flat_map(|line| line.split('\r'))) {
        // The error omits the line, which may contain a password.
        let invalid = || {
            format!(
                "{}, line {number}: expected NAME=VALUE, with quotes around a value that contains \
                 spaces",
                file.display()
            )
        };
        let words = shlex::split(line.trim_start_matches('\u{feff}')).ok_or_else(invalid)?;
        for word in words.iter().skip_while(|word| *word == "export") {
            let (name, value) = word.split_once('=').ok_or_else(invalid)?;
            variables.insert(name.to_owned(), value.to_owned());
        }
    }
    Ok(variables)
}

/// Resolves a path in `file` against that file's directory. If the path does not exist, a file of
/// the same name in that directory is used, so that the directory can be moved.
pub fn resolve(file: &Path, path: &str) -> String {
    let named = file.with_file_name(path);
    let sibling = named.file_name().map(|name| file.with_file_name(name));
    let moved = sibling.filter(|sibling| !named.exists() && sibling.exists());
    moved.unwrap_or(named).to_string_lossy().into_owned()
}
