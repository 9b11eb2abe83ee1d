//! Discovers endpoints through DNS SRV records.

use std::io;
use std::net::SocketAddr;

use domain::base::Rtype;
use domain::base::iana::Rcode;
use domain::base::name::{Name, ToName};
use domain::rdata::Srv;
use domain::resolv::StubResolver;
use domain::resolv::stub::conf::{ResolvConf, ServerConf, Transport};

/// A domain with SRV records for a cluster, in the form that etcd's `--discovery-srv` uses.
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
    /// The name of the domain.
    pub name: String,
    /// Distinguishes the records of one cluster from those of others in the domain. Empty if there is only one.
    pub cluster: String,
    /// The DNS server to ask, instead of those in `/etc/resolv.conf`.
    pub nameserver: Option<SocketAddr>,
}

impl Domain {
    /// The domain `name`, with a single cluster.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            cluster: String::new(),
            nameserver: None,
        }
    }

    /// The URLs of a service: `etcd-client` for those that clients connect to, `etcd-server` for those of members.
    /// Records of `_SERVICE-ssl._tcp` become https URLs, those of `_SERVICE._tcp` http URLs.
    ///
    /// # Errors
    /// There are no records, or DNS doesn't answer.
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
            "DNS names no member: {encrypted}: {https}; {plain}: {http}"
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
    let answer = resolver.query((name, Rtype::SRV)).await?;
    match answer.header().rcode() {
        Rcode::NOERROR => {}
        Rcode::NXDOMAIN => return Err(io::Error::other("no such name")),
        code => return Err(io::Error::other(format!("the DNS server answers {code}"))),
    }
    let records = answer.answer().map_err(io::Error::other)?;
    let mut urls = Vec::new();
    for record in records.limit_to::<Srv<_>>() {
        let record = record.map_err(io::Error::other)?;
        let target = record.data().target();
        // That stands for "none here".
        if !target.is_root() {
            let host = target.to_vec().to_string();
            let host = host.trim_end_matches('.');
            urls.push(format!("{scheme}://{host}:{}", record.data().port()));
        }
    }
    Ok(urls)
}
