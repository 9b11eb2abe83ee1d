//! etcd's v3 discovery: the members of a new cluster register under keys in another cluster.
//!
//! ```text
//! /_etcd/registry/<token>/_config/size       expected number of members
//! /_etcd/registry/<token>/members/<id>       name=url,name=url
//! ```
//!
//! The first `size` members to register form the cluster.

use std::time::Duration;

use baton_cli_common::sanitize::url_list_error;
use baton_client::{Client, Credentials, Error, Get, Identity, Options, Put, Tls, Watch};
use batond_base::config::{Bootstrap, Config, Registry, member_id};

/// Minimum keepalive interval. Servers disconnect clients that ping more often.
const KEEP_ALIVE_MIN: Duration = Duration::from_secs(10);
/// Delay before retrying a request that reached no server.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Registers this member and waits until all members have registered.
pub(super) async fn join(config: &Config, registry: &Registry) -> Result<Bootstrap, String> {
    let client = client(registry)
        .map_err(|error| url_list_error(&registry.endpoints.join(","), error.to_string()))?;
    let token = &registry.token;
    let own = member_id(&config.advertised_peer_urls(), token, None);
    let prefix = format!("/_etcd/registry/{token}");
    let keys = RegistryClient {
        client,
        size_key: format!("{prefix}/_config/size"),
        members: format!("{prefix}/members/"),
        own: format!("{prefix}/members/{own:x}"),
    };
    let size = keys.size(registry).await?;
    let refuse_if_full = |members: &[Registration]| {
        let is_in = |member: &Registration| member.key == keys.own.as_bytes();
        if members.len() < size || members[..size].iter().any(is_in) {
            return Ok(());
        }
        let found = members[..size].iter().map(|member| member.urls.as_str());
        Err(format!(
            "the cluster of --discovery-token={token} is full, with {size} members: {}. Use a different token for a new \
             cluster, or add this member with `batonctl member add`",
            found.collect::<Vec<_>>().join(",")
        ))
    };
    refuse_if_full(&keys.registered().await?.0)?;
    let urls = config.advertised_peer_urls();
    let urls = urls.iter().map(|url| format!("{}={url}", config.name));
    let put = Put::new(&keys.own, urls.collect::<Vec<_>>().join(","));
    with_retries(|| keys.client.put(put.clone())).await?;
    let members = loop {
        let (members, revision) = keys.registered().await?;
        refuse_if_full(&members)?;
        if members.len() >= size {
            break members;
        }
        tracing::info!(
            found = members.len(),
            size,
            "waiting for other members to register"
        );
        let next = Watch::prefix(&keys.members).from(revision + 1);
        let mut watcher = keys
            .client
            .watch(next)
            .await
            .map_err(|error| error.to_string())?;
        watcher.next().await.map_err(|error| error.to_string())?;
    };
    let members = members[..size].iter().map(|member| member.urls.as_str());
    let members = members.collect::<Vec<_>>().join(",");
    let found = Bootstrap::of(&config.name, &members, token)?;
    if found.member_id != own {
        return Err(format!(
            "another member has already registered under the name {}: {members}. Give each member a unique --name, and use a \
             new --discovery-token",
            config.name
        ));
    }
    Ok(found)
}

struct RegistryClient {
    client: Client,
    size_key: String,
    members: String,
    own: String,
}

struct Registration {
    key: Vec<u8>,
    urls: String,
}

impl RegistryClient {
    async fn size(&self, registry: &Registry) -> Result<usize, String> {
        let found = with_retries(|| self.client.get(Get::key(&self.size_key))).await?;
        let text = found
            .kvs
            .first()
            .map(|kv| String::from_utf8_lossy(&kv.value));
        let size = text.as_ref().and_then(|text| text.trim().parse().ok());
        size.filter(|size| *size > 0).ok_or_else(|| {
            let found = text.map_or("nothing".to_owned(), |text| format!("{text:?}"));
            format!(
                "the cluster size in the discovery cluster must be a positive integer, but found {found}. Set it with `batonctl \
                 --endpoints={} put {} NUMBER`",
                registry.endpoints.join(","),
                self.size_key
            )
        })
    }

    /// Returns the registrations, oldest first, and the revision of the read.
    async fn registered(&self) -> Result<(Vec<Registration>, i64), String> {
        let found = with_retries(|| self.client.get(Get::prefix(&self.members))).await?;
        let mut members = found.kvs;
        members.retain(|kv| kv.value.contains(&b'='));
        members.sort_by_key(|kv| kv.create_revision);
        let members = members.into_iter().map(|kv| Registration {
            key: kv.key.to_vec(),
            urls: String::from_utf8_lossy(&kv.value).trim().to_owned(),
        });
        let revision = found.header.map_or(0, |header| header.revision);
        Ok((members.collect(), revision))
    }
}

/// Retries an idempotent request until the registry responds.
async fn with_retries<T>(request: impl AsyncFn() -> Result<T, Error>) -> Result<T, String> {
    loop {
        match request().await {
            Ok(reply) => return Ok(reply),
            Err(error @ (Error::Unavailable { .. } | Error::Unknown { .. })) => {
                tracing::warn!(%error, "request to the cluster at --discovery-endpoints failed; retrying");
            }
            Err(error) => {
                return Err(format!(
                    "request to the cluster at --discovery-endpoints failed: {error}"
                ));
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn client(registry: &Registry) -> Result<Client, Error> {
    let read = |path: &std::path::PathBuf| {
        let content = baton_cli_common::bounded::read_file(path);
        content.map_err(|error| Error::Invalid(format!("cannot read {}: {error}", path.display())))
    };
    let identity = registry.identity.as_ref().map(|pair| {
        Ok::<_, Error>(Identity {
            certificates: read(&pair.certificate)?,
            key: read(&pair.key)?,
        })
    });
    let tls = Tls {
        ca: registry
            .authorities
            .as_ref()
            .map(read)
            .transpose()?
            .unwrap_or_default(),
        identity: identity.transpose()?,
        server_name: None,
        insecure_skip_verify: registry.trusts_anyone,
    };
    let options = Options {
        connect_timeout: registry.dial_timeout,
        request_timeout: registry.request_timeout,
        keep_alive: registry.keep_alive.max(KEEP_ALIVE_MIN),
        keep_alive_timeout: registry.keep_alive_timeout,
        tls,
        credentials: registry.credentials.as_ref().map(|it| Credentials {
            user: it.user.clone(),
            password: it.password.clone(),
        }),
        ..Options::default()
    };
    Client::with_options(&registry.endpoints, options)
}
