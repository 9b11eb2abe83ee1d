//! One round of requests to a set of peers.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinRequest, JoinResponse, call, reply};
use batond_replication::peer::PeerNet;
use batond_startup::Survey;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use super::peer_query::{anonymous_hello, members_at, query_peer, query_timeout};

/// Pause between two rounds.
pub(super) const INTERVAL: Duration = Duration::from_millis(250);

/// Sends each of `urls` its `request`. Ends early if the caller is admitted.
pub(super) async fn take(
    net: &dyn PeerNet,
    urls: &BTreeSet<String>,
    request: impl Fn(&String) -> JoinRequest,
) -> Survey {
    let request = &request;
    let call = |url: String| async move {
        let mut response = send(net, &url, &request(&url)).await;
        // Only a membership query shows whether the peer has quorum, and it needs no token.
        if let Ok(it) = &mut response
            && (it.phase(), it.member_id) == (Phase::Member, 0)
            && let Some(cluster) = members_at(net, std::slice::from_ref(&url)).await
        {
            it.cluster = Some(cluster);
        }
        (url, response)
    };
    let mut calls: FuturesUnordered<_> = urls.iter().cloned().map(call).collect();
    let mut survey = Survey::default();
    while survey.admission().is_none()
        && let Some((url, response)) = calls.next().await
    {
        survey.add(url, response);
    }
    survey
}

/// Whether a peer that did not respond is running, but fails the TLS handshake.
pub(super) async fn has_tls_rejection(net: &dyn PeerNet, survey: &Survey) -> bool {
    let mut tests = Vec::new();
    for url in survey.failed_urls() {
        tests.push(timeout(query_timeout(net), net.tls_rejection(url)));
    }
    let results = join_all(tests).await;
    results.iter().any(|it| matches!(it, Ok(Some(_))))
}

/// Sends one request, and returns the response or the reason why there is none.
pub(super) async fn send(
    net: &dyn PeerNet,
    url: &str,
    request: &JoinRequest,
) -> Result<JoinResponse, String> {
    let response = async {
        let opened = net.open(vec![url.to_owned()], anonymous_hello()).await;
        let stream = opened.map_err(|error| error.to_string())?;
        match query_peer(stream, call::Question::Join(request.clone())).await {
            Some(reply::Answer::Join(response)) => Ok(response),
            Some(_) => Err("the peer does not support autopilot".to_owned()),
            None => Err("the connection closed".to_owned()),
        }
    };
    let response = timeout(2 * query_timeout(net), response).await;
    response.unwrap_or_else(|_| Err("timed out".to_owned()))
}
