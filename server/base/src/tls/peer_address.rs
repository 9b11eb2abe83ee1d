//! Checks a peer's source address against the subject alternative names of its certificate.

use std::io;
use std::net::IpAddr;

use baton_trust::Certificate;
use domain::resolv::StubResolver;
use tokio_rustls::rustls::pki_types::CertificateDer;

/// Checks that `address` matches an IP or DNS subject alternative name of the certificate. A certificate with neither is accepted
/// from any address.
pub(super) async fn check(certificate: &CertificateDer<'_>, address: IpAddr) -> Result<(), String> {
    let address = address.to_canonical();
    let certificate = Certificate::parse(certificate).map_err(|error| error.to_string())?;
    let hosts = certificate.dns_names();
    if hosts.is_empty() && !certificate.has_ip_addresses()
        || certificate.is_valid_for(&address.to_string())
    {
        return Ok(());
    }
    for host in hosts {
        if host.starts_with("*.") {
            continue;
        }
        let found = tokio::net::lookup_host((*host, 0)).await;
        if found.is_ok_and(|mut found| found.any(|it| it.ip().to_canonical() == address)) {
            return Ok(());
        }
    }
    // Wildcard names can be matched only by a reverse lookup.
    if !hosts.is_empty() && has_name(address, hosts).await {
        return Ok(());
    }
    Err(format!(
        "{address} matches no IP address in the certificate, and none of its DNS names ({}) resolves to that address",
        hosts.join(", ")
    ))
}

/// Returns whether any name of `address` matches `hosts`. The system's resolver returns only the first, but the hosts file
/// may list several, and a Kubernetes pod has a PTR record for each of its headless services.
async fn has_name(address: IpAddr, hosts: &[&str]) -> bool {
    let Ok(first) = first_name(address).await else {
        return false;
    };
    if is_one_of(&first, hosts) {
        return true;
    }
    let hosts_file = tokio::fs::read("/etc/hosts").await.unwrap_or_default();
    let mut names = names_in_hosts_file(&String::from_utf8_lossy(&hosts_file), address);
    if names.is_empty()
        && let Ok(records) = StubResolver::new().lookup_addr(address).await
    {
        names.extend(records.iter().map(|name| name.to_string()));
    }
    names.iter().any(|name| is_one_of(name, hosts))
}

async fn first_name(address: IpAddr) -> io::Result<String> {
    #[allow(
        clippy::disallowed_methods,
        reason = "there are no host names in simulation"
    )]
    let looked_up = tokio::task::spawn_blocking(move || dns_lookup::lookup_addr(&address));
    looked_up.await?.map_err(io::Error::other)
}

fn names_in_hosts_file(text: &str, address: IpAddr) -> Vec<String> {
    let lines = text.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        (words.next()?.parse::<IpAddr>().ok()?.to_canonical() == address).then_some(words)
    });
    lines.flatten().map(str::to_owned).collect()
}

/// Whether `name` matches one of `hosts`. As in etcd, a wildcard matches any number of labels.
fn is_one_of(name: &str, hosts: &[&str]) -> bool {
    let name = name.trim_end_matches('.');
    hosts.iter().any(|host| match host.starts_with("*.") {
        true => name.ends_with(&host[1..]),
        false => name == *host,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_matches_its_name_or_a_wildcard() {
        let hosts = ["db-0.example", "*.svc.example", "*", "*1.example"];
        assert!(is_one_of("db-0.example.", &hosts));
        assert!(is_one_of("db-1.db.svc.example", &hosts));
        assert!(!is_one_of("db-1.example", &hosts));
        assert!(!is_one_of("svc.example", &hosts));
    }

    #[test]
    fn every_name_of_an_address_is_read_from_the_hosts_file() {
        let text = "10.0.0.1 a b # c\n\n10.0.0.10 d\n# 10.0.0.1 e\n10.0.0.1\tf";
        assert_eq!(
            names_in_hosts_file(text, [10, 0, 0, 1].into()),
            ["a", "b", "f"]
        );
    }
}
