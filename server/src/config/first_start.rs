//! Bootstrap settings, which apply only to a member with an empty data directory.

use std::collections::BTreeMap;

use super::discovery::Discovery;
use super::settings::Settings;
use super::{ConfigError, Url, bootstrap, not_valid};

/// What only counts for a member that has no data yet.
#[derive(Clone, Debug)]
pub struct FirstStart {
    /// The members of the cluster by name, with their peer URLs. Empty where they have to be found.
    pub cluster: BTreeMap<String, Vec<Url>>,
    /// Where they are found.
    pub discovery: Option<Discovery>,
    /// Whether the member starts a cluster or joins one.
    pub cluster_state: InitialClusterState,
    /// Part of the ids of a new cluster.
    pub token: String,
    /// What is wrong with these flags.
    pub refusal: Option<ConfigError>,
}

/// Whether a member without data starts a cluster or joins one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialClusterState {
    /// It starts one together with the members of `initial_cluster`.
    New,
    /// It was added to a running one.
    Existing,
}

impl FirstStart {
    /// Of the member `name`, which others reach at `advertised`.
    pub(super) fn resolve(
        settings: &Settings,
        name: &str,
        advertised: &[Url],
    ) -> Result<Self, String> {
        let mut refusal = settings.first_start_refusal.clone();
        let given = settings.text("initial-cluster");
        let discovery = Discovery::resolve(settings).unwrap_or_else(|error| {
            refusal.get_or_insert(not_valid(error));
            None
        });
        let cluster = if discovery.is_some() {
            BTreeMap::new()
        } else if given.is_empty() {
            BTreeMap::from([(name.to_owned(), advertised.to_vec())])
        } else {
            bootstrap::parse_initial_cluster(given).unwrap_or_else(|error| {
                refusal.get_or_insert(not_valid(error));
                BTreeMap::new()
            })
        };
        let cluster_state = match settings.text("initial-cluster-state") {
            "new" => InitialClusterState::New,
            "existing" => InitialClusterState::Existing,
            other => {
                return Err(format!(
                    "invalid value {other:?} for --initial-cluster-state: 'new' or 'existing'"
                ));
            }
        };
        Ok(Self {
            cluster,
            discovery,
            cluster_state,
            token: settings.text("initial-cluster-token").to_owned(),
            refusal,
        })
    }
}
