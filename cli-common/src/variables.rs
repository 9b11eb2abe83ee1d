//! The environment variables that all clients share, and the warning for a misspelled one.
//!
//! Each SDK has a port of this file.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// The variables of the clients, without the prefix `BATON_`.
pub const CLIENT_VARIABLES: [&str; 17] = [
    "AUTH_JWT_TOKEN",
    "CACERT",
    "CERT",
    "CLOSE_TIMEOUT",
    "COMMAND_TIMEOUT",
    "DIAL_TIMEOUT",
    "ENDPOINTS",
    "ENDPOINT_ORDER",
    "INSECURE_SKIP_TLS_VERIFY",
    "INSECURE_TRANSPORT",
    "KEY",
    "LABEL",
    "PASSWORD",
    "SESSION_GRACE",
    "STOP_MARGIN",
    "TTL",
    "USER",
];

/// Returns the warning for a misspelled variable, once in the life of the process.
pub fn typo_warning(variable: &str) -> Option<String> {
    static REPORTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let meant = meant(variable)?;
    let mut reported = REPORTED.lock().unwrap_or_else(PoisonError::into_inner);
    reported.insert(variable.to_owned()).then(|| {
        format!("ignoring the unrecognized variable {variable}. Did you mean BATON_{meant}?")
    })
}

/// Returns the client variable that `variable` misspells: by its case and one edit, or two edits in
/// a long name. Any other `BATON_*` variable may belong to the server, a tool or Kubernetes.
pub fn meant(variable: &str) -> Option<&'static str> {
    let typed = variable.strip_prefix("BATON_")?;
    if CLIENT_VARIABLES.contains(&typed) {
        return None;
    }
    let typed = typed.to_ascii_uppercase();
    CLIENT_VARIABLES.into_iter().find(|name| {
        let edits = if name.len() < 8 { 1 } else { 2 };
        is_near(typed.as_bytes(), name.as_bytes(), edits)
    })
}

/// Whether at most `edits` missing, extra, wrong or transposed letters separate `a` from `b`.
fn is_near(a: &[u8], b: &[u8], edits: usize) -> bool {
    if a.is_empty() || b.is_empty() {
        return a.len() + b.len() <= edits;
    }
    if a[0] == b[0] {
        return is_near(&a[1..], &b[1..], edits);
    }
    let skip = |i: usize, j: usize| is_near(&a[i..], &b[j..], edits - 1);
    let is_swap = a.starts_with(&[a[0], b[0]]) && b.starts_with(&[b[0], a[0]]);
    edits > 0 && (skip(1, 0) || skip(0, 1) || skip(1, 1) || is_swap && skip(2, 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typo_suggests_the_likely_name() {
        for (typed, name) in [
            ("BATON_ENDPOINT", "ENDPOINTS"),
            ("BATON_ENDPIONT", "ENDPOINTS"),
            ("BATON_SESION_GRACE", "SESSION_GRACE"),
            ("BATON_CA_CERT", "CACERT"),
            ("BATON_PASSWD", "PASSWORD"),
            ("BATON_UESR", "USER"),
            ("BATON_ttl", "TTL"),
        ] {
            assert_eq!(meant(typed), Some(name), "{typed}");
        }
    }

    #[test]
    fn the_variables_of_clients_tools_and_kubernetes_are_not_typos() {
        let others = "BATOND CHAOS_EVENTS LOCK_KEY JOB_ID PORT PORT_2379_TCP SERVICE_HOST É ";
        for name in others.split(' ').chain(CLIENT_VARIABLES) {
            assert_eq!(meant(&format!("BATON_{name}")), None, "{name}");
        }
    }

    #[test]
    fn a_typo_is_reported_once() {
        assert!(typo_warning("BATON_LABLE").is_some());
        assert_eq!(typo_warning("BATON_LABLE"), None);
    }
}
