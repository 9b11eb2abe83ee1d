//! The Rust contender of the interop tests.
//!
//! With `baton-recipes`: `contend mutex|try-lock|election|service ENDPOINTS NAME TURNS [stay]`.
//! With the `baton.v1` API: `contend hold lock|election|service …`.
#![allow(clippy::print_stdout, reason = "a command line tool")]
#![allow(
    clippy::disallowed_methods,
    reason = "shares a clock with other processes"
)]

mod discovery;

use std::fmt::Display;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use baton_client::{Client, Credentials, Identity, Options};
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_recipes::Baton;
use rustix::time::{ClockId, clock_gettime};
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    let by_call = arguments.first().is_some_and(|way| way == "hold");
    arguments.drain(..usize::from(by_call));
    let (way, endpoints, name, turns, stays) = match &arguments[..] {
        [way, endpoints, name, turns] => (way, endpoints, name, turns, false),
        [way, endpoints, name, turns, stay] if stay == "stay" => {
            (way, endpoints, name, turns, true)
        }
        _ => bail!("usage: contend RECIPE ENDPOINTS NAME TURNS [stay]"),
    };
    let turns: usize = turns.parse()?;
    if by_call {
        return hold(way, endpoints, name, turns, stays).await;
    }
    let client = connect(endpoints.split(','))?;
    let baton = Baton::builder(&client).ttl(Duration::from_secs(6)).build();
    if way == "service" {
        return discovery::a_service(&baton, name, turns).await;
    }
    for turn in 0..turns + usize::from(stays) {
        let stays = turn == turns;
        match way.as_str() {
            "mutex" => {
                let guard = baton.mutex(name.as_str()).lock().await?;
                be_inside(guard.token().get(), stays).await;
                guard.release().await?;
            }
            "try-lock" => {
                let mutex = baton.mutex(name.as_str());
                let guard = loop {
                    if let Some(guard) = mutex.try_lock().await? {
                        break guard;
                    }
                    tokio::time::sleep(Duration::from_millis(5)).await;
                };
                be_inside(guard.token().get(), stays).await;
                guard.release().await?;
            }
            "election" => {
                let leadership = baton.election(name.as_str()).campaign("rust").await?;
                be_inside(leadership.token().get(), stays).await;
                leadership.resign().await?;
            }
            _ => bail!("unknown recipe {way}"),
        }
    }
    baton.shutdown().await.context("close the session")
}

/// Connects with the TLS settings and credentials in etcdctl's environment variables.
fn connect<'a>(endpoints: impl Iterator<Item = &'a str>) -> Result<Client> {
    let mut options = Options::default();
    let mut scheme = "http";
    if let Ok(authority) = std::env::var("ETCDCTL_CACERT") {
        let read = |name| anyhow::Ok(std::fs::read(std::env::var(name)?)?);
        options.tls.ca = std::fs::read(authority)?;
        options.tls.identity = Some(Identity {
            certificates: read("ETCDCTL_CERT")?,
            key: read("ETCDCTL_KEY")?,
        });
        scheme = "https";
    }
    if let Ok(user) = std::env::var("ETCDCTL_USER") {
        let (user, password) = user.split_once(':').context("USER:PASSWORD")?;
        options.credentials = Some(Credentials {
            user: user.to_owned(),
            password: password.to_owned(),
        });
    }
    let urls = endpoints.map(|endpoint| format!("{scheme}://{endpoint}"));
    Ok(Client::with_options(urls, options)?)
}

/// Takes turns through the `Hold` RPC, which needs no session.
async fn hold(kind: &str, endpoints: &str, name: &str, turns: usize, stays: bool) -> Result<()> {
    let member = endpoints.split(',').next().unwrap_or_default();
    let channel = Endpoint::from_shared(format!("http://{member}"))?
        .connect()
        .await?;
    let mut baton = BatonClient::new(channel);
    let what = match kind {
        "service" => return discovery::a_service_by_calls(baton, name, turns).await,
        "lock" => What::Lock(name.to_owned()),
        "election" => What::Election(name.to_owned()),
        _ => bail!("unknown resource kind {kind}"),
    };
    let wanted = pb::HoldRequest {
        what: Some(what),
        keep_on_disconnect: Some(false),
        ..pb::HoldRequest::default()
    };
    for turn in 0..turns + usize::from(stays) {
        let (_responses, held) = wait_until_held(&mut baton, wanted.clone()).await?;
        be_inside(held.fencing_token, turn == turns).await;
    }
    Ok(())
}

/// Waits for the grant. The hold lasts until the response stream is dropped.
async fn wait_until_held(
    baton: &mut BatonClient<Channel>,
    wanted: pb::HoldRequest,
) -> Result<(Streaming<pb::HoldResponse>, pb::Held)> {
    let mut responses = baton.hold(wanted).await?.into_inner();
    loop {
        let response = responses
            .message()
            .await?
            .context("the response stream ended")?;
        if let Some(Event::Held(held)) = response.event {
            return Ok((responses, held));
        }
    }
}

fn contenders() -> Result<u32> {
    Ok(std::env::var("CONTENDERS")?.parse()?)
}

fn who() -> String {
    std::process::id().to_string()
}

/// Reports a hold to `trial`.
async fn be_inside(token: impl Display, stays: bool) {
    println!("enter {token} {}", now());
    if stays {
        std::future::pending::<()>().await;
    }
    tokio::time::sleep(Duration::from_millis(2)).await;
    println!("leave {token} {}", now());
}

fn now() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}
