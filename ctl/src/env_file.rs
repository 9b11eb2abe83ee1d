//! Client configuration files: variables in shell syntax, which `--env-file` and the SDKs' environments use.

use std::collections::BTreeMap;
use std::path::Path;

use baton_client::Credentials;

use crate::error::{Failure, Result};
use crate::files;
use crate::output::word;

/// Name of the CA certificate beside a generated file.
pub const CA_FILE: &str = "ca.crt";
/// Directory of the applications' credentials, beside the administrator's file.
pub const APPS_DIRECTORY: &str = "apps";

/// Formats a file. `ca_directory` is the directory of [`CA_FILE`], if the cluster needs one.
pub fn format(
    endpoints: &[String],
    ca_directory: Option<&Path>,
    login: &Credentials,
) -> Result<String> {
    let mut text = format!("BATONCTL_ENDPOINTS={}\n", word(&endpoints.join(",")));
    if let Some(directory) = ca_directory {
        // The SDKs resolve a relative path against their working directory.
        let path = std::path::absolute(directory.join(CA_FILE))?;
        text += &format!("BATONCTL_CACERT={}\n", files::word(&path));
    }
    let (user, password) = (word(&login.user), word(&login.password));
    Ok(format!(
        "{text}BATONCTL_USER={user}\nBATONCTL_PASSWORD={password}\n"
    ))
}

/// Returns the credentials in a file that [`format`] produced.
pub fn credentials(path: &Path) -> Result<Option<Credentials>> {
    let mut variables = read(path)?;
    let user = variables.remove("BATONCTL_USER");
    let login = user.zip(variables.remove("BATONCTL_PASSWORD"));
    Ok(login.map(|(user, password)| Credentials { user, password }))
}

/// Returns a file's variables. Values are unquoted, and never expanded.
pub fn read(path: &Path) -> Result<BTreeMap<String, String>> {
    let mut variables = BTreeMap::new();
    let text = files::read(path)?;
    for (number, line) in (1..).zip(text.lines().flat_map(|line| line.split('\r'))) {
        // The error omits the line, which may contain a password.
        let invalid = || {
            Failure::arguments(format!(
                "{}, line {number}: expected NAME=VALUE, with quotes around a value that contains spaces",
                path.display()
            ))
        };
        let words = shlex::split(line.trim_start_matches('\u{feff}')).ok_or_else(invalid)?;
        for word in words.iter().skip_while(|word| *word == "export") {
            let (name, value) = word.split_once('=').ok_or_else(invalid)?;
            variables.insert(name.to_owned(), value.to_owned());
        }
    }
    Ok(variables)
}

/// Resolves a path in `file` against that file's directory. If the path does not exist, a file of the same name in that
/// directory is used, so that the directory can be moved.
pub fn resolve(file: &Path, path: &str) -> String {
    let named = file.with_file_name(path);
    let sibling = named.file_name().map(|name| file.with_file_name(name));
    let moved = sibling.filter(|sibling| !named.exists() && sibling.exists());
    moved.unwrap_or(named).to_string_lossy().into_owned()
}
