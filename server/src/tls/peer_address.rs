//! Checks a peer's source address against the subject alternative names of its certificate.

use std::io;
use std::net::IpAddr;

use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;

use super::files;
use super::policy::is_valid_for;

/// Checks that `address` matches an IP or DNS subject alternative name of the certificate. A certificate with neither is accepted
/// from any address.
pub(super) async fn check(certificate: &CertificateDer<'_>, address: IpAddr) -> Result<(), String> {
    let address = address.to_canonical();
    let (hosts, has_addresses) = names(certificate)?;
    if hosts.is_empty() && !has_addresses || is_valid_for(certificate, &address.to_string()) {
        return Ok(());
    }
    for host in hosts.iter().filter(|host| !host.starts_with("*.")) {
        let found = tokio::net::lookup_host((host.as_str(), 0)).await;
        if found.is_ok_and(|mut found| found.any(|it| it.ip().to_canonical() == address)) {
            return Ok(());
        }
    }
    // Wildcard names can be matched only by a reverse lookup.
    if !hosts.is_empty()
        && reverse_lookup(address)
            .await
            .is_ok_and(|name| is_one_of(&name, &hosts))
    {
        return Ok(());
    }
    Err(format!(
        "{address} matches no IP address in the certificate, and none of its DNS names ({}) resolves to that address",
        hosts.join(", ")
    ))
}

/// Returns the certificate's DNS names, and whether it also lists IP addresses.
fn names(certificate: &CertificateDer<'_>) -> Result<(Vec<String>, bool), String> {
    let certificate = files::parse(certificate)?;
    let names = certificate.subject_alternative_name();
    let names = names.map_err(|error| {
        format!("cannot read the certificate's subject alternative names: {error}")
    })?;
    let names = names.map_or(&[][..], |names| &names.value.general_names);
    let hosts = names.iter().filter_map(|name| match name {
        GeneralName::DNSName(host) => Some((*host).to_owned()),
        _ => None,
    });
    let has_addresses = names
        .iter()
        .any(|name| matches!(name, GeneralName::IPAddress(_)));
    Ok((hosts.collect(), has_addresses))
}

async fn reverse_lookup(address: IpAddr) -> io::Result<String> {
    #[allow(
        clippy::disallowed_methods,
        reason = "there are no host names in simulation"
    )]
    let looked_up = tokio::task::spawn_blocking(move || dns_lookup::lookup_addr(&address));
    looked_up.await?.map_err(io::Error::other)
}

/// Whether `name` matches one of `hosts`. As in etcd, a wildcard matches any number of labels.
fn is_one_of(name: &str, hosts: &[String]) -> bool {
    let name = name.trim_end_matches('.');
    hosts.iter().any(|host| match host.strip_prefix('*') {
        Some(end) => name.ends_with(end),
        None => name == host,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_matches_its_name_or_a_wildcard() {
        let hosts = ["db-0.example".to_owned(), "*.svc.example".to_owned()];
        assert!(is_one_of("db-0.example.", &hosts));
        assert!(is_one_of("db-1.db.svc.example", &hosts));
        assert!(!is_one_of("db-1.example", &hosts));
        assert!(!is_one_of("svc.example", &hosts));
    }
}
