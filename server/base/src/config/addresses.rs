//! Listen and advertise URLs.

use std::collections::BTreeMap;

use baton_cli_common::sanitize::url_list_error;

use super::settings::Settings;
use super::url::Url;

/// This member's listen and advertise URLs.
#[derive(Clone, Debug)]
pub struct Addresses {
    /// URLs to listen on for peer traffic. Never empty.
    pub listen_peers: Vec<Url>,
    /// URLs to listen on for client traffic. Never empty.
    pub listen_clients: Vec<Url>,
    /// URLs that serve only plain HTTP. If there are any, `listen_clients` serve only gRPC.
    pub listen_http: Vec<Url>,
    /// Additional URLs that serve metrics and health checks.
    pub listen_metrics: Vec<Url>,
    /// URLs advertised to peers. Never empty.
    pub advertise_peers: Vec<Url>,
    /// URLs advertised to clients. Never empty.
    pub advertise_clients: Vec<Url>,
    /// URLs to dial in place of peer URLs.
    pub peer_proxies: BTreeMap<String, String>,
}

impl Addresses {
    pub(super) fn resolve(settings: &Settings) -> Result<Self, String> {
        let addresses = Self {
            listen_peers: listen_urls(settings, "listen-peer-urls")?,
            listen_clients: listen_urls(settings, "listen-client-urls")?,
            listen_http: optional_listen_urls(settings, "listen-client-http-urls")?,
            listen_metrics: optional_listen_urls(settings, "listen-metrics-urls")?,
            advertise_peers: urls(settings, "initial-advertise-peer-urls")?,
            advertise_clients: urls(settings, "advertise-client-urls")?,
            peer_proxies: peer_proxies(settings.text("peer-proxies"))
                .map_err(|error| format!("invalid value for --peer-proxies: {error}"))?,
        };
        if settings.is_given("listen-client-urls")
            && !settings.is_given("advertise-client-urls")
            && !settings.is_on("dev")
        {
            return Err(
                "--advertise-client-urls is required when --listen-client-urls is set explicitly"
                    .to_owned(),
            );
        }
        Ok(addresses)
    }
}

fn peer_proxies(list: &str) -> Result<BTreeMap<String, String>, String> {
    let parse = |pair: &str| {
        let (peer, proxy) = pair
            .split_once('=')
            .ok_or_else(|| format!("{pair:?} must have the form PEER_URL=PROXY_URL"))?;
        Ok((
            Url::parse(peer)?.to_string(),
            Url::parse(proxy)?.to_string(),
        ))
    };
    list.split_terminator(',')
        .map(parse)
        .collect::<Result<_, String>>()
        .map_err(|error| url_list_error(list, error))
}

fn urls(settings: &Settings, flag: &str) -> Result<Vec<Url>, String> {
    let urls = Url::parse_list(settings.get(flag))
        .map_err(|error| format!("invalid value for --{flag}: {error}"))?;
    if urls.is_empty() {
        return Err(format!("--{flag} is empty"));
    }
    Ok(urls)
}

fn listen_urls(settings: &Settings, flag: &str) -> Result<Vec<Url>, String> {
    let urls = urls(settings, flag)?;
    match urls.iter().find(|url| !url.can_bind()) {
        Some(url) => Err(format!("expected IP in URL for binding ({url})")),
        None => Ok(urls),
    }
}

fn optional_listen_urls(settings: &Settings, flag: &str) -> Result<Vec<Url>, String> {
    if settings.text(flag).is_empty() {
        return Ok(Vec::new());
    }
    listen_urls(settings, flag)
}
