//! Autopilot settings.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use super::flags::AUTOPILOT;
use super::settings::{Settings, same_value};
use super::{Addresses, ConfigError, Url, non_zero};

/// The valid expected numbers of voters.
pub const EXPECTED_SIZES: RangeInclusive<u32> = 1..=9;

/// Settings of automatic membership management.
#[derive(Clone, Debug)]
pub struct Autopilot {
    /// Peer URLs through which a member without data finds its cluster. Sorted, and never empty.
    pub join: Vec<Url>,
    /// This member's `--expected-size`. The cluster's value is replicated, and may differ.
    pub expected_size: u32,
    /// False if `expected_size` is the default, which never resizes a cluster.
    pub is_size_given: bool,
    /// Time after which an unreachable voter is removed, or `None` to keep it.
    pub remove_dead_after: Option<Duration>,
    /// Number of voters below which no dead voter is removed.
    pub min_size: usize,
    /// Priority of this member for leadership.
    pub leader_priority: u32,
    root_password_file: Option<PathBuf>,
    is_insecure: bool,
}

impl Autopilot {
    pub(super) fn resolve(settings: &Settings) -> Result<Option<Self>, String> {
        if !settings.is_on("autopilot") {
            let mut flags = AUTOPILOT.iter();
            return match flags.find(|it| !same_value(it, settings.text(it.name), it.default)) {
                Some(flag) => Err(format!("--{} requires --autopilot", flag.name)),
                None => Ok(None),
            };
        }
        if settings.is_on("dev") {
            return Err("--autopilot cannot be combined with --dev".to_owned());
        }
        let join = Url::parse_list(settings.text("join"));
        let join = join.map_err(|why| format!("invalid value for --join: {why}"))?;
        if join.is_empty() {
            return Err("--autopilot requires --join with the members' peer URLs".to_owned());
        }
        let expected_size = settings.within("expected-size")?;
        if !EXPECTED_SIZES.contains(&expected_size) {
            let (min, max) = EXPECTED_SIZES.into_inner();
            return Err(format!(
                "--expected-size={expected_size} must be from {min} to {max}"
            ));
        }
        let password_file = settings.text("initial-root-password-file");
        Ok(Some(Self {
            join,
            expected_size,
            is_size_given: settings.is_given("expected-size"),
            remove_dead_after: non_zero(settings.duration("remove-dead-after")),
            min_size: settings.at_least_one("min-size")?,
            leader_priority: settings.within("leader-priority")?,
            root_password_file: (!password_file.is_empty()).then(|| password_file.into()),
            is_insecure: settings.is_on("autopilot-insecure"),
        }))
    }

    /// Checks that only authenticated peers can reach this member's peer listeners, or that the operator has opted out.
    pub fn check_peers(&self, addresses: &Addresses, has_peer_ca: bool) -> Result<(), ConfigError> {
        let mut urls = addresses.listen_peers.iter().chain(&self.join);
        if self.is_insecure || has_peer_ca && urls.all(Url::is_encrypted) {
            return Ok(());
        }
        Err(ConfigError::fatal(
            "--autopilot admits every peer, so it requires https in --listen-peer-urls and --join, and --peer-trusted-ca-file. \
             Run `batonctl cluster init` to generate the certificates, or pass --autopilot-insecure on a trusted network",
        ))
    }

    /// Whether `--initial-root-password-file` is set.
    pub fn has_root_password(&self) -> bool {
        self.root_password_file.is_some()
    }

    /// Reads `--initial-root-password-file`, and returns the bcrypt hash of the password.
    pub fn root_password_hash(&self, cost: u32) -> Result<Option<String>, ConfigError> {
        let Some(path) = &self.root_password_file else {
            return Ok(None);
        };
        let hash = baton_cli_common::text::read_file(path)
            .map_err(|error| error.to_string())
            .and_then(|text| hash_of(&text, cost));
        hash.map(Some).map_err(|why| {
            ConfigError::fatal(format!(
                "cannot use --initial-root-password-file={}: {why}",
                path.display()
            ))
        })
    }
}

fn hash_of(file: &str, cost: u32) -> Result<String, String> {
    let text = file.trim_end_matches(['\r', '\n']);
    if text.is_empty() || text.contains('\n') {
        return Err("the file must have one line, with a password or a bcrypt hash".to_owned());
    }
    if text.trim().parse::<bcrypt::HashParts>().is_ok() {
        return Ok(text.trim().to_owned());
    }
    if let Some(warning) = baton_cli_common::text::padded_password_warning(text) {
        tracing::warn!("--initial-root-password-file: {warning}");
    }
    bcrypt::non_truncating_hash(text, cost).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_may_have_a_hash_and_any_line_ending() {
        let hash = bcrypt::hash("se cret", 4).unwrap() + " \n";
        for file in ["se cret", "se cret\n", "se cret\r\n", &hash] {
            assert!(
                bcrypt::verify("se cret", &hash_of(file, 4).unwrap()).unwrap(),
                "{file:?}"
            );
        }
    }

    #[test]
    fn an_empty_multiline_or_overlong_password_is_rejected() {
        for file in ["\n", "a\nb", &"x".repeat(80)] {
            assert!(hash_of(file, 4).is_err(), "{file:?}");
        }
    }
}
