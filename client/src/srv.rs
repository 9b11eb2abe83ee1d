//! Discovers endpoints through DNS SRV records.

use std::io;
use std::net::SocketAddr;

use domain::base::Rtype;
use domain::base::iana::Rcode;
use domain::base::name::{Name, ToName};
use domain::rdata::Srv;
use domain::resolv::StubResolver;
use domain::resolv::stub::conf::{ResolvConf, ServerConf, Transport};

/// A DNS domain whose SRV records list a cluster's members, in the format of etcd's `--discovery-srv`.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use baton_client::{Client, Domain};
///
/// let domain = Domain::new("example.org");
/// let client = Client::new(domain.urls("etcd-client").await?)?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Domain {
    /// The domain name.
    pub name: String,
    /// Suffix of the SRV service name that distinguishes clusters in the same domain. Empty if there is only one cluster.
    pub cluster: String,
    /// The DNS server to query instead of those in `/etc/resolv.conf`.
    pub nameserver: Option<SocketAddr>,
}

impl Domain {
    /// Creates a `Domain` with no cluster suffix that uses the system's DNS servers.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            cluster: String::new(),
            nameserver: None,
        }
    }

    /// Looks up the URLs of `service`: `etcd-client` for client URLs, or `etcd-server` for peer URLs. `_SERVICE-ssl._tcp`
    /// records yield https URLs, and `_SERVICE._tcp` records yield http URLs.
    ///
    /// # Errors
    /// Fails if neither lookup yields a URL, because there are no records or the DNS queries failed.
    pub async fn urls(&self, service: &str) -> io::Result<Vec<String>> {
        let of = |kind: &str| {
            let cluster = match self.cluster.as_str() {
                "" => String::new(),
                cluster => format!("-{cluster}"),
            };
            format!("_{service}{kind}{cluster}._tcp.{}", self.name)
        };
        let (encrypted, plain) = (of("-ssl"), of(""));
        let resolver = self.resolver();
        let (https, http) = tokio::join!(
            look_up(&resolver, &encrypted, "https"),
            look_up(&resolver, &plain, "http")
        );
        let found = [&https, &http].into_iter().flatten().flatten();
        let found: Vec<String> = found.cloned().collect();
        if !found.is_empty() {
            return Ok(found);
        }
        let why = |result: io::Result<Vec<String>>| match result {
            Ok(_) => "no SRV records".to_owned(),
            Err(error) => error.to_string(),
        };
        let (https, http) = (why(https), why(http));
        Err(io::Error::other(format!(
            "DNS discovery found no members: {encrypted}: {https}; {plain}: {http}"
        )))
    }

    fn resolver(&self) -> StubResolver {
        let Some(server) = self.nameserver else {
            return StubResolver::new();
        };
        let mut conf = ResolvConf::new();
        conf.servers
            .push(ServerConf::new(server, Transport::UdpTcp));
        conf.finalize();
        StubResolver::from_conf(conf)
    }
}

async fn look_up(resolver: &StubResolver, name: &str, scheme: &str) -> io::Result<Vec<String>> {
    let name: Name<Vec<u8>> = name.parse().map_err(io::Error::other)?;
    let response = resolver.query((name, Rtype::SRV)).await?;
    match response.header().rcode() {
        Rcode::NOERROR => {}
        Rcode::NXDOMAIN => return Err(io::Error::other("no such name")),
        code => return Err(io::Error::other(format!("the DNS server returned {code}"))),
    }
    let records = response.answer().map_err(io::Error::other)?;
    let mut urls = Vec::new();
    for record in records.limit_to::<Srv<_>>() {
        let record = record.map_err(io::Error::other)?;
        let target = record.data().target();
        // A target of "." means that the service is not available (RFC 2782).
        if !target.is_root() {
            let host = target.to_vec().to_string();
            let host = host.trim_end_matches('.');
            urls.push(format!("{scheme}://{host}:{}", record.data().port()));
        }
    }
    Ok(urls)
}
