//! Bootstrap settings, which apply only to a member with an empty data directory.

use std::collections::BTreeMap;

use super::discovery::Discovery;
use super::flags::DEFAULT_TOKEN;
use super::settings::Settings;
use super::{ConfigError, Url, bootstrap, invalid_config};

/// Settings that apply only to a member without data.
#[derive(Clone, Debug)]
pub struct FirstStart {
    /// Peer URLs by member name. Empty if discovery is used.
    pub cluster: BTreeMap<String, Vec<Url>>,
    /// The discovery method, if any.
    pub discovery: Option<Discovery>,
    /// Whether the member bootstraps a cluster or joins one.
    pub cluster_state: InitialClusterState,
    /// Cluster token, from which the IDs of a new cluster are derived.
    pub token: String,
    /// Whether to import the data of a stopped etcd member from the data directory.
    pub migrates: bool,
    /// An error in these flags, which is reported only if the member has no data.
    pub refusal: Option<ConfigError>,
}

/// Whether a member without data bootstraps a cluster or joins one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialClusterState {
    /// Bootstrap a cluster with the members in `--initial-cluster`.
    New,
    /// Join a running cluster to which this member has been added.
    Existing,
}

impl FirstStart {
    /// Resolves the settings for member `name`, whose peer URLs are `advertised`.
    pub(super) fn resolve(
        settings: &Settings,
        name: &str,
        advertised: &[Url],
    ) -> Result<Self, String> {
        let mut refusal = settings.first_start_refusal.clone();
        let given = settings.text("initial-cluster");
        let discovery = Discovery::resolve(settings).unwrap_or_else(|error| {
            refusal.get_or_insert(invalid_config(error));
            None
        });
        let cluster = if discovery.is_some() {
            BTreeMap::new()
        } else if given.is_empty() {
            BTreeMap::from([(name.to_owned(), advertised.to_vec())])
        } else {
            bootstrap::parse_initial_cluster(given).unwrap_or_else(|error| {
                refusal.get_or_insert(invalid_config(error));
                BTreeMap::new()
            })
        };
        let cluster_state = match settings.text("initial-cluster-state") {
            "new" => InitialClusterState::New,
            "existing" => InitialClusterState::Existing,
            other => {
                return Err(format!(
                    "invalid value {other:?} for --initial-cluster-state: must be 'new' or 'existing'"
                ));
            }
        };
        Ok(Self {
            cluster,
            discovery,
            cluster_state,
            token: settings.text("initial-cluster-token").to_owned(),
            migrates: settings.is_on("migrate-from-etcd"),
            refusal,
        })
    }

    /// Returns the token that a cluster was created with, if it is the configured or the default one. The proof is a member
    /// whose ID derives from the token and its peer URLs.
    pub fn proven_token(&self, members: &BTreeMap<u64, Vec<String>>) -> Option<String> {
        let is_proven = |token: &&str| {
            let mut members = members.iter();
            members.any(|(id, urls)| bootstrap::member_id(urls, token, None) == *id)
        };
        let candidates = [&self.token[..], DEFAULT_TOKEN];
        candidates.into_iter().find(is_proven).map(str::to_owned)
    }
}
