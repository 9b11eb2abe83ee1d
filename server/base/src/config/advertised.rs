//! Checks that the advertised peer URLs match this member's entry in `--initial-cluster`. Host names are resolved, because a
//! short name, an FQDN and an IP address may denote the same host.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use super::url::Url;

/// The DNS record of a new host may appear after the member starts. etcd waits as long.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type Hosts<'a> = BTreeMap<&'a str, Vec<IpAddr>>;

/// Compares the URLs listed for the member `name` with those it advertises. Hosts are looked up only if that can make a
/// difference.
pub(super) async fn check(
    name: &str,
    listed: &[Url],
    advertised: &[Url],
    look_up: impl AsyncFn(&str) -> io::Result<Vec<IpAddr>>,
) -> Result<(), String> {
    let Err(difference) = compare(name, listed, advertised, |a, b| a == b) else {
        return Ok(());
    };
    check_without_dns(name, listed, advertised)?;

    let deadline = Instant::now() + LOOKUP_TIMEOUT;
    let mut hosts = Hosts::new();
    for (host, _) in listed.iter().chain(advertised).filter_map(Url::host_port) {
        let found = find(host, deadline, &look_up).await;
        hosts.insert(host, found.map_err(|why| format!("{difference}; {why}"))?);
    }
    compare(name, listed, advertised, |a, b| {
        port(a) == port(b)
            && addresses(a, &hosts)
                .iter()
                .any(|at| addresses(b, &hosts).contains(at))
    })
    .map_err(|difference| {
        let found = hosts
            .iter()
            .map(|(host, at)| format!("{host} resolves to {at:?}"));
        format!("{difference}; {}", found.collect::<Vec<_>>().join(", "))
    })
}

/// Fails if the URLs differ whatever their host names resolve to.
pub(super) fn check_without_dns(
    name: &str,
    listed: &[Url],
    advertised: &[Url],
) -> Result<(), String> {
    if listed.len() != advertised.len() {
        return compare(name, listed, advertised, |a, b| a == b);
    }
    let literal = |url: &Url| url.host_port()?.0.parse::<IpAddr>().ok();
    compare(name, listed, advertised, |a, b| {
        port(a) == port(b) && literal(a).zip(literal(b)).is_none_or(|(a, b)| a == b)
    })
}

fn port(url: &Url) -> Option<u16> {
    url.host_port().map(|(_, port)| port)
}

fn addresses<'a>(url: &Url, hosts: &'a Hosts) -> &'a [IpAddr] {
    let found = url.host_port().and_then(|(host, _)| hosts.get(host));
    found.map_or(&[], Vec::as_slice)
}

/// Fails with the first URL that is in only one of the lists.
fn compare(
    name: &str,
    listed: &[Url],
    advertised: &[Url],
    is_same: impl Fn(&Url, &Url) -> bool,
) -> Result<(), String> {
    let missing = |urls: &[Url], others: &[Url]| {
        let is_missing = |url: &&Url| !others.iter().any(|other| is_same(url, other));
        urls.iter().find(is_missing).cloned()
    };
    let list = |urls: &[Url]| urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",");
    if let Some(url) = missing(listed, advertised) {
        return Err(format!(
            "--initial-cluster has {name}={url} but missing from --initial-advertise-peer-urls={}",
            list(advertised)
        ));
    }
    if let Some(url) = missing(advertised, listed) {
        return Err(format!(
            "--initial-advertise-peer-urls has {url} but missing from --initial-cluster={name}={}",
            list(listed)
        ));
    }
    Ok(())
}

async fn find(
    host: &str,
    deadline: Instant,
    look_up: &impl AsyncFn(&str) -> io::Result<Vec<IpAddr>>,
) -> Result<Vec<IpAddr>, String> {
    let mut why = "no response".to_owned();
    let found = timeout_at(deadline, async {
        loop {
            match look_up(host).await {
                Ok(addresses) => return addresses,
                Err(error) => {
                    tracing::warn!(host, %error, "cannot resolve the host of a peer URL; retrying");
                    why = error.to_string();
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    });
    let found = found.await;
    found.map_err(|_| format!("cannot resolve {host}: {why}"))
}

/// Whether two URLs currently resolve to the same host and port.
pub async fn is_same_address(one: &Url, other: &Url) -> bool {
    let (Some((a, a_port)), Some((b, b_port))) = (one.host_port(), other.host_port()) else {
        return one == other;
    };
    if a_port != b_port || a == b {
        return a_port == b_port;
    }
    let (a, b) = tokio::join!(look_up(a), look_up(b));
    let (a, b) = (a.unwrap_or_default(), b.unwrap_or_default());
    a.iter().any(|address| b.contains(address))
}

/// Resolves `host` with the system resolver, which handles IP literals, `/etc/hosts` and DNS.
pub(super) async fn look_up(host: &str) -> io::Result<Vec<IpAddr>> {
    let found = tokio::net::lookup_host((host, 0)).await?;
    Ok(found.map(|address| address.ip()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake resolver that knows only a few hosts.
    async fn network(host: &str) -> io::Result<Vec<IpAddr>> {
        let addresses = match host {
            "n1" | "n1.example.org" | "10.0.0.1" => &["10.0.0.1"][..],
            "n2" => &["10.0.0.2"],
            "both" => &["fd00::1", "10.0.0.1"],
            _ => return Err(io::Error::other("unknown name")),
        };
        Ok(addresses.iter().filter_map(|a| a.parse().ok()).collect())
    }

    async fn checked(listed: &str, advertised: &str) -> Result<(), String> {
        let (listed, advertised) = (Url::parse_list(listed)?, Url::parse_list(advertised)?);
        check("a", &listed, &advertised, network).await
    }

    #[tokio::test]
    async fn names_and_addresses_of_one_host_match() {
        for (listed, advertised) in [
            ("http://n1:1", "http://n1.example.org:1"),
            ("http://n1:1", "http://10.0.0.1:1"),
            ("http://10.0.0.1:1", "http://both:1"),
            ("http://n1:1,http://n2:2", "http://n2:2,http://10.0.0.1:1"),
        ] {
            assert_eq!(checked(listed, advertised).await, Ok(()), "{listed}");
        }
    }

    #[tokio::test]
    async fn a_mismatch_reports_the_urls_and_their_addresses() {
        for (listed, advertised, error) in [
            (
                "http://n1:1",
                "http://n2:1",
                "--initial-cluster has a=http://n1:1 but missing from --initial-advertise-peer-urls=http://n2:1; \
                 n1 resolves to [10.0.0.1], n2 resolves to [10.0.0.2]",
            ),
            (
                "http://n1:1",
                "http://10.0.0.1:1,http://n1:1",
                "--initial-advertise-peer-urls has http://10.0.0.1:1 but missing from --initial-cluster=a=http://n1:1",
            ),
        ] {
            assert_eq!(checked(listed, advertised).await, Err(error.to_owned()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn different_ports_and_identical_urls_need_no_lookup() {
        let start = Instant::now();
        let error = checked("http://nowhere:2", "http://nowhere:1").await;
        assert!(error.is_err_and(|error| error.contains("has a=http://nowhere:2 but missing")));
        assert_eq!(
            checked("http://nowhere:1", "http://nowhere:1").await,
            Ok(())
        );
        assert_eq!(start.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_lookup_is_retried_until_the_timeout() {
        let start = Instant::now();
        let late = async |host: &str| match start.elapsed() < Duration::from_secs(20) {
            true => Err(io::Error::other("not yet")),
            false => network(host).await,
        };
        let urls = |text| Url::parse_list(text).unwrap();
        let (listed, advertised) = (urls("http://n1:1"), urls("http://10.0.0.1:1"));
        assert_eq!(check("a", &listed, &advertised, late).await, Ok(()));

        let error = checked("http://n1:1", "http://nowhere:1")
            .await
            .unwrap_err();
        assert!(
            error.ends_with("; cannot resolve nowhere: unknown name"),
            "{error}"
        );
    }

    #[tokio::test]
    async fn the_system_resolver_resolves_localhost() {
        let address: IpAddr = [127, 0, 0, 1].into();
        assert!(look_up("localhost").await.unwrap().contains(&address));
        assert_eq!(look_up("127.0.0.1").await.unwrap(), [address]);
    }
}
