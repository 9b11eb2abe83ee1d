//! The settings as they appear in a bug report.

use std::collections::BTreeMap;

use super::flags::{self, Effect, Flag};
use super::settings::Settings;
use super::value::Kind;

const REDACTED: &str = "<redacted>";

/// Returns the flags that are set or have an effect, with their values or defaults. Secrets are redacted.
pub(super) fn redacted(settings: &Settings) -> BTreeMap<&'static str, String> {
    flags::all()
        .filter(|flag| matches!(flag.effect, Effect::Honored) || settings.is_given(flag.name))
        .map(|flag| (flag.name, redact(flag, settings.text(flag.name))))
        .collect()
}

/// Judges a flag by its name, so that a new flag for a password is redacted by default.
pub(super) fn redact(flag: &Flag, value: &str) -> String {
    let is_credential = |word| ["password", "secret", "token", "user"].contains(&word);
    // The URL in `discovery` ends with a token.
    let is_secret = flag.name == "discovery" || flag.name.split('-').any(is_credential);
    let has_userinfo = value.contains("://") && value.contains('@');
    if value == flag.default || !matches!(flag.kind, Kind::Text) || !(is_secret || has_userinfo) {
        return value.to_owned();
    }
    match value.split_once(',') {
        Some((kind, _)) if flag.name == "auth-token" => format!("{kind},{REDACTED}"),
        _ => REDACTED.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_redacted_and_other_values_kept() {
        for (name, value, reported) in [
            ("discovery-password", "hunter2", REDACTED),
            ("discovery-user", "bob:hunter2", REDACTED),
            ("discovery-token", "hunter2", REDACTED),
            ("discovery", "https://example.org/hunter2", REDACTED),
            ("discovery-endpoints", "https://bob:hunter2@a:1", REDACTED),
            ("initial-cluster-token", "hunter2", REDACTED),
            ("auth-token", "jwt,priv-key=k", "jwt,<redacted>"),
            ("auth-token", "simple", "simple"),
            ("auth-token-ttl", "60", "60"),
            ("discovery-password", "", ""),
            ("key-file", "/etc/key.pem", "/etc/key.pem"),
        ] {
            assert_eq!(redact(flags::find(name).unwrap(), value), reported);
        }
    }
}
