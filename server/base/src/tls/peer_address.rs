//! Checks a peer's source address against the subject alternative names of its certificate.

use std::io;
use std::net::IpAddr;
use std::sync::LazyLock;

use baton_trust::Certificate;
use baton_trust::dns::{self, Cache};
use domain::resolv::StubResolver;
use tokio_rustls::rustls::pki_types::CertificateDer;

const NO_RECORD: &str = "no matching record";

/// The source addresses that last matched a certificate's DNS names. The peer's dial waits for this
/// check, so the check must not wait for DNS either.
static MATCHES: LazyLock<Cache<(IpAddr, Vec<String>), ()>> = LazyLock::new(Cache::default);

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
    let names: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let lookup = is_named(address, names.clone());
    let matched = match hosts.is_empty() {
        true => Err(NO_RECORD.to_owned()),
        false => MATCHES.get((address, names), lookup).await,
    };
    matched.map_err(|why| {
        format!(
            "{address} matches no IP address in the certificate, and none of its DNS names ({}) resolves to that address: {why}",
            hosts.join(", ")
        )
    })
}

/// Succeeds if one of `hosts` is a name of `address`. Fails with [`io::ErrorKind::NotFound`] only
/// if every lookup had a definite result.
async fn is_named(address: IpAddr, hosts: Vec<String>) -> io::Result<()> {
    let mut failures = Vec::new();
    for host in &hosts {
        if host.starts_with("*.") {
            continue;
        }
        match dns::look_up(host.clone()).await {
            Ok(found) if found.iter().any(|it| it.ip().to_canonical() == address) => return Ok(()),
            found => failures.extend(found.err()),
        }
    }
    // Wildcard names can be matched only by a reverse lookup.
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    match has_name(address, &hosts).await {
        Ok(true) => return Ok(()),
        found => failures.extend(found.err()),
    }
    failures.retain(|error| error.kind() != io::ErrorKind::NotFound);
    let no_record = || io::Error::new(io::ErrorKind::NotFound, NO_RECORD);
    Err(failures.pop().unwrap_or_else(no_record))
}

/// Returns whether any name of `address` matches `hosts`. The system's resolver returns only the first, but the hosts file
/// may list several, and a Kubernetes pod has a PTR record for each of its headless services.
async fn has_name(address: IpAddr, hosts: &[&str]) -> io::Result<bool> {
    if is_one_of(&dns::first_name(address).await?, hosts) {
        return Ok(true);
    }
    let hosts_file = tokio::fs::read("/etc/hosts").await.unwrap_or_default();
    let mut names = names_in_hosts_file(&String::from_utf8_lossy(&hosts_file), address);
    if names.is_empty() {
        let records = StubResolver::new().lookup_addr(address).await?;
        names.extend(records.iter().map(|name| name.to_string()));
    }
    Ok(names.iter().any(|name| is_one_of(name, hosts)))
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
