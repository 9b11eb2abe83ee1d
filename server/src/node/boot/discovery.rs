//! Resolves the initial membership of a new cluster through DNS or a discovery registry.

use batond_base::config::{Bootstrap, Config, Discovery, Domain, Url, is_same_address};

use super::BootError;
use super::registry;

/// Resolves the cluster that a member without data bootstraps or joins, from flags, DNS or a discovery registry.
pub(super) async fn bootstrap(config: &Config) -> Result<Bootstrap, BootError> {
    let first_start = &config.first_start;
    if let Some(refusal) = &first_start.refusal {
        return Err(refusal.clone().into());
    }
    let found = match &first_start.discovery {
        None => {
            let bootstrap = config.bootstrap()?;
            config.check_advertised_without_dns()?;
            let checked = config.check_advertised().await;
            checked.map_err(BootError::Advertised)?;
            return Ok(bootstrap);
        }
        Some(Discovery::Dns(domain)) => by_dns(config, domain).await,
        Some(Discovery::Registry(registry)) => registry::join(config, registry).await,
    };
    let found = found.map_err(BootError::NotFound)?;
    tracing::info!(
        members = found.members.len(),
        "discovered the cluster members"
    );
    Ok(found)
}

/// Resolves the members from a domain's SRV records.
async fn by_dns(config: &Config, domain: &Domain) -> Result<Bootstrap, String> {
    let resolver = baton_client::Domain {
        name: domain.name.clone(),
        cluster: domain.cluster.clone(),
        nameserver: domain.nameserver,
    };
    let urls = resolver.urls("etcd-server").await;
    let urls = urls.map_err(|error| format!("--discovery-srv={}: {error}", domain.name))?;
    let own = &config.addresses.advertise_peers;
    let mut members = Vec::new();
    let mut own_records = Vec::new();
    for url in urls {
        let url = Url::parse(&url)?;
        check_host(config, domain, &url)?;
        let mut is_own = false;
        for own in own {
            is_own |= is_same_address(&url, own).await;
        }
        if is_own {
            own_records.push(url.clone());
            members.push(format!("{}={url}", config.name));
        } else {
            // The URL is a placeholder name: each member publishes its real name at startup.
            members.push(format!("{url}={url}"));
        }
    }
    let own = config.advertised_peer_urls().join(",");
    let found = members.join(",");
    match &own_records[..] {
        [record]
            if config
                .addresses
                .advertise_peers
                .iter()
                .any(|own| own.scheme() == record.scheme()) => {}
        [record] => {
            return Err(format!(
                "the SRV record for this member is {record}, but --initial-advertise-peer-urls={own}: the URL schemes must match"
            ));
        }
        [] => {
            return Err(format!(
                "--discovery-srv={}: no SRV record matches this member's --initial-advertise-peer-urls={own}. Records found: \
                 {found}",
                domain.name
            ));
        }
        _ => {
            return Err(format!(
                "--discovery-srv={}: several SRV records match this member, but only one is allowed: {found}",
                domain.name
            ));
        }
    }
    Bootstrap::of(&config.name, &found, &config.first_start.token)
}

/// Rejects TLS hosts outside the domain if public CAs are trusted. An attacker who controls DNS could otherwise list their
/// own hosts, which have valid public certificates.
fn check_host(config: &Config, domain: &Domain, url: &Url) -> Result<(), String> {
    let trusts_public = config.peer_tls.as_ref().is_some_and(|tls| {
        tls.authorities.is_none() && !tls.dialing.as_ref().is_some_and(|it| it.trusts_anyone)
    });
    let host = url.host_port().map_or("", |(host, _)| host);
    let is_inside = host
        .strip_suffix(&domain.name)
        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    if url.is_encrypted() && trusts_public && !is_inside {
        return Err(format!(
            "SRV target {url} is outside the domain {}: set --peer-trusted-ca-file to the CA that issues the peer certificates",
            domain.name
        ));
    }
    Ok(())
}
