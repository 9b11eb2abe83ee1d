//! The initial membership from `--initial-cluster`, with member and cluster IDs derived as in etcd.

use std::collections::BTreeMap;

use baton_cli_common::sanitize::url_list_error;
use baton_snapshot::Restored;
use sha1::{Digest, Sha1};

use super::url::Url;

/// A member listed in `--initial-cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapMember {
    /// Member ID.
    pub id: u64,
    /// Member name.
    pub name: String,
    /// Peer URLs, sorted.
    pub peer_urls: Vec<String>,
}

/// The initial cluster configuration of a member without data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// Cluster ID.
    pub cluster_id: u64,
    /// This member's ID.
    pub member_id: u64,
    /// All members including this one, sorted by ID.
    pub members: Vec<BootstrapMember>,
}

impl Bootstrap {
    /// Builds the configuration for member `name` from a list in the syntax of `--initial-cluster`.
    ///
    /// # Errors
    /// The member list is invalid or does not include this member.
    pub fn of(name: &str, initial_cluster: &str, token: &str) -> Result<Self, String> {
        bootstrap(name, &parse_initial_cluster(initial_cluster)?, token)
    }

    /// Builds the configuration of a cluster restored from a backup. The cluster ID depends on the backup, which keeps out
    /// members restored from a different backup and survivors of the original cluster.
    ///
    /// # Errors
    /// The member list is invalid or does not include this member.
    pub fn restored(restored: &Restored) -> Result<Self, String> {
        let token = &restored.initial_cluster_token;
        let found = Self::of(&restored.name, &restored.initial_cluster, token)?;
        let mut hash = Sha1::new();
        hash.update(found.cluster_id.to_be_bytes());
        hash.update(restored.bump_revision.to_be_bytes());
        hash.update(&restored.digest);
        Ok(Self {
            cluster_id: leading_u64(hash),
            ..found
        })
    }

    /// Derives the ID of a cluster that starts from etcd data directories, whose state has the digest `state`. Members that
    /// `etcdutl` restored skip the checks of a migration, so they never share an ID with migrated ones.
    pub fn imported_cluster_id(etcd_cluster_id: u64, state: u64, is_restored: bool) -> u64 {
        let mut hash = Sha1::new();
        hash.update(etcd_cluster_id.to_be_bytes());
        hash.update(state.to_be_bytes());
        hash.update([u8::from(is_restored)]);
        leading_u64(hash)
    }
}

/// Derives a member ID. Members with the same flags compute the same ID.
///
/// For a member added to a running cluster, `unique` must be a number that no earlier addition used, so that a removed ID is
/// never reused.
pub fn member_id(peer_urls: &[String], cluster_token: &str, unique: Option<u64>) -> u64 {
    let mut sorted: Vec<&str> = peer_urls.iter().map(String::as_str).collect();
    sorted.sort_unstable();
    let mut hash = Sha1::new();
    for url in sorted {
        hash.update(url);
    }
    hash.update(cluster_token);
    if let Some(unique) = unique {
        hash.update(unique.to_string());
    }
    leading_u64(hash)
}

/// Derives the cluster ID from the IDs of the initial members.
pub fn cluster_id(member_ids: &[u64]) -> u64 {
    let mut sorted = member_ids.to_vec();
    sorted.sort_unstable();
    let mut hash = Sha1::new();
    for id in sorted {
        hash.update(id.to_be_bytes());
    }
    leading_u64(hash)
}

fn leading_u64(hash: Sha1) -> u64 {
    let digest = hash.finalize();
    digest[..8]
        .iter()
        .fold(0, |id, &byte| id << 8 | u64::from(byte))
}

/// Parses `n1=url,n2=url`. A repeated name gives that member several URLs.
pub(super) fn parse_initial_cluster(text: &str) -> Result<BTreeMap<String, Vec<Url>>, String> {
    let mut cluster: BTreeMap<String, Vec<Url>> = BTreeMap::new();
    let masked = |error| url_list_error(text, error);
    for pair in text.split(',').map(str::trim).filter(|p| !p.is_empty()) {
        let (name, url) = pair
            .split_once('=')
            .filter(|(name, url)| !name.is_empty() && !url.is_empty())
            .ok_or_else(|| format!("empty URL or name given for {pair:?} in --initial-cluster"))
            .map_err(masked)?;
        cluster
            .entry(name.to_owned())
            .or_default()
            .push(Url::parse(url).map_err(masked)?);
    }
    for urls in cluster.values_mut() {
        urls.sort();
    }
    Ok(cluster)
}

/// Checks that `cluster` includes this member and has no duplicate URLs, and computes the IDs.
pub(super) fn bootstrap(
    name: &str,
    cluster: &BTreeMap<String, Vec<Url>>,
    token: &str,
) -> Result<Bootstrap, String> {
    let own = cluster.get(name).ok_or_else(|| {
        format!(
            "couldn't find local name {name:?} in the initial cluster configuration: --name must match this member's name in \
             --initial-cluster"
        )
    })?;
    let mut seen = BTreeMap::new();
    for (member, urls) in cluster {
        for url in urls {
            if let Some(other) = seen.insert(url.as_str(), member) {
                return Err(format!(
                    "initial cluster has duplicate url {url}, given for {other:?} and {member:?}"
                ));
            }
        }
    }
    let mut members: Vec<_> = cluster
        .iter()
        .map(|(name, urls)| {
            let peer_urls: Vec<_> = urls.iter().map(Url::to_string).collect();
            BootstrapMember {
                id: member_id(&peer_urls, token, None),
                name: name.clone(),
                peer_urls,
            }
        })
        .collect();
    members.sort_by_key(|member| member.id);
    let ids: Vec<_> = members.iter().map(|member| member.id).collect();
    let own: Vec<_> = own.iter().map(Url::to_string).collect();
    Ok(Bootstrap {
        cluster_id: cluster_id(&ids),
        member_id: member_id(&own, token, None),
        members,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_a_single_member_match_etcd() {
        let found = Bootstrap::of("a", "a=http://127.0.0.1:41002", "tok").unwrap();
        assert_eq!(found.member_id, 0x13ea_b467_9b3c_8005);
        assert_eq!(found.cluster_id, 0xdf4b_71c6_d997_a4f6);
    }

    #[test]
    fn ids_of_three_members_match_etcd() {
        let found = Bootstrap::of(
            "n1",
            "n1=http://localhost:2380,n2=http://127.0.0.1:22380,\
             n3=http://127.0.0.1:32380,n1=http://127.0.0.1:2380",
            "etcd-cluster-1",
        )
        .unwrap();
        assert_eq!(found.member_id, 0x16fa_0ba2_b8c7_7995);
        assert_eq!(found.cluster_id, 0xb1e1_3c5a_7e33_db4e);
        let members: Vec<_> = found
            .members
            .iter()
            .map(|m| (m.id, m.name.as_str()))
            .collect();
        assert_eq!(
            members,
            [
                (0x16fa_0ba2_b8c7_7995, "n1"),
                (0x91bc_3c39_8fb3_c146, "n2"),
                (0xfd42_2379_fda5_0e48, "n3"),
            ]
        );
    }

    #[test]
    fn a_re_added_member_gets_a_new_id() {
        let urls = ["http://a:1".to_owned()];
        assert_ne!(
            member_id(&urls, "t", Some(1)),
            member_id(&urls, "t", Some(2))
        );
    }

    #[test]
    fn an_invalid_initial_cluster_is_rejected() {
        for (cluster, error) in [
            ("b=http://a:1", "couldn't find local name \"a\""),
            (
                "a=http://a:1,b=http://a:1",
                "initial cluster has duplicate url http://a:1",
            ),
            ("a", "empty URL or name given"),
        ] {
            let refusal = Bootstrap::of("a", cluster, "t").unwrap_err();
            assert!(refusal.contains(error), "{refusal}");
        }
    }
}
