//! Client configuration files: variables in shell syntax, which `--env-file` and the SDKs' environments use.

use std::collections::BTreeMap;
use std::path::Path;

use baton_cli_common::env_file;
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
    env_file::parse(path, &files::read(path)?).map_err(Failure::arguments)
}
