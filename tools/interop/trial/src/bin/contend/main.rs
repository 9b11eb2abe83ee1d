//! The Rust contender of the interop tests.
//!
//! With `baton-recipes`: `contend mutex|try-lock|election|read|write|semaphore|queue|several|meet|cron|service|rate|config
//! ENDPOINTS NAME TURNS [stay]`. With the `baton.v1` API:
//! `contend hold lock|election|read|semaphore|queue|several|meet|service|config …`.
#![allow(clippy::print_stdout, reason = "a command line tool")]
#![allow(
    clippy::disallowed_methods,
    reason = "shares a clock with other processes"
)]

mod barrier;
mod shared_state;

use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use baton_client::{Client, Credentials, Identity, Options};
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_recipes::{Schedule, Session};
use rustix::time::{ClockId, clock_gettime};
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

/// The semaphore's limit.
const PERMITS: u32 = 3;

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
    let session = Session::open(&client, Duration::from_secs(6)).await?;
    match way.as_str() {
        "cron" => return cron(session, name, turns).await,
        "meet" => return barrier::by_recipes(&client, session, name, turns).await,
        "service" => return shared_state::a_service(&client, name, turns).await,
        "rate" => return shared_state::a_rate(&client, name, turns).await,
        "config" => return shared_state::a_configuration(session, name, turns).await,
        _ => {}
    }
    for turn in 0..turns + usize::from(stays) {
        let stays = turn == turns;
        match way.as_str() {
            "mutex" => {
                let guard = session.mutex(name.as_str()).lock().await?;
                be_inside(guard.token().get(), "", stays).await;
                guard.release().await?;
            }
            "try-lock" => {
                let mutex = session.mutex(name.as_str());
                let guard = loop {
                    if let Some(guard) = mutex.try_lock().await? {
                        break guard;
                    }
                    tokio::time::sleep(Duration::from_millis(5)).await;
                };
                be_inside(guard.token().get(), "", stays).await;
                guard.release().await?;
            }
            "election" => {
                let leadership = session.election(name.as_str()).campaign("rust").await?;
                be_inside(leadership.token().get(), "", stays).await;
                leadership.resign().await?;
            }
            "read" => {
                let guard = session.rw_lock(name.as_str()).read().await?;
                be_inside(guard.grant().token().get(), " 1", stays).await;
                guard.release().await?;
            }
            "write" => {
                let guard = session.rw_lock(name.as_str()).write().await?;
                be_inside(guard.grant().token().get(), "", stays).await;
                guard.release().await?;
            }
            "semaphore" => {
                let permit = session.semaphore(name, PERMITS)?.acquire().await?;
                be_inside(permit.token().get(), " 1", stays).await;
                permit.release().await?;
            }
            "queue" => {
                let queue = session.queue(name)?;
                queue.push("rust").await?;
                let job = queue.pop().await?;
                be_inside(job.token().get(), &format!(" 1 {}", job.id()), stays).await;
                job.ack().await?;
            }
            "several" => {
                let [one, other] = two_of_three(turn);
                let names = [one, other].map(|lock| format!("{name}/{lock}"));
                let guard = session.multi_lock(names).lock().await?;
                let share = format!(" 1 {one}+{other}");
                be_inside(guard.token().get(), &share, stays).await;
                guard.release().await?;
            }
            _ => bail!("unknown recipe {way}"),
        }
    }
    session.close().await.context("close the session")
}

/// Returns the locks for a turn. They vary by turn, in an order that would deadlock if they were acquired one by one.
fn two_of_three(turn: usize) -> [&'static str; 2] {
    [["a", "b"], ["b", "c"], ["c", "a"]][turn % 3]
}

/// Runs the cron job in every second in which no other contender does.
async fn cron(session: Session, name: &str, seconds: usize) -> Result<()> {
    let starts = session.cron(name, Schedule::utc("* * * * * *")?);
    let end = tokio::time::Instant::now() + Duration::from_secs(seconds as u64 + 1);
    while let Ok(run) = tokio::time::timeout_at(end, starts.next()).await {
        let run = run?;
        let time = run.time().duration_since(UNIX_EPOCH)?.as_secs();
        println!("did {time}\ngot {time} rust");
        run.finish().await?;
    }
    session.close().await.context("close the session")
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
    match kind {
        "meet" => return barrier::by_calls(baton, name, turns).await,
        "service" => return shared_state::a_service_by_calls(baton, name, turns).await,
        "config" => {
            let client = connect(endpoints.split(','))?;
            let session = Session::open(&client, Duration::from_secs(6)).await?;
            return shared_state::a_configuration_by_calls(baton, session, name, turns).await;
        }
        _ => {}
    }
    let name = name.to_owned();
    let what = match kind {
        "lock" | "read" | "several" => What::Lock(name.clone()),
        "election" => What::Election(name.clone()),
        "queue" => What::Queue(name.clone()),
        "semaphore" => What::Semaphore(name.clone()),
        _ => bail!("unknown resource kind {kind}"),
    };
    let mut wanted = pb::HoldRequest {
        what: Some(what),
        read: kind == "read",
        limit: if kind == "semaphore" { PERMITS } else { 0 },
        ..pb::HoldRequest::default()
    };
    for turn in 0..turns + usize::from(stays) {
        if kind == "queue" {
            let job = pb::PushJobRequest {
                queue: name.clone(),
                ..pb::PushJobRequest::default()
            };
            baton.push_job(job).await?;
        }
        let [one, other] = two_of_three(turn);
        if kind == "several" {
            wanted.what = Some(What::Lock(format!("{name}/{one}")));
            wanted.also = vec![format!("{name}/{other}")];
        }
        let (_responses, held) = wait_until_held(&mut baton, wanted.clone()).await?;
        let id = held.job.map(|job| job.id);
        let share = match &id {
            Some(id) => format!(" 1 {id}"),
            None if kind == "several" => format!(" 1 {one}+{other}"),
            None if matches!(kind, "read" | "semaphore") => " 1".to_owned(),
            None => String::new(),
        };
        let stays = turn == turns;
        be_inside(held.fencing_token, &share, stays).await;
        if let Some(id) = id {
            let done = pb::AcknowledgeJobRequest {
                queue: name.clone(),
                id,
                fencing_token: held.fencing_token,
                ..pb::AcknowledgeJobRequest::default()
            };
            baton.acknowledge_job(done).await?;
        }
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

/// Reports a hold to `trial`. `share` carries the hold's additional details.
async fn be_inside(token: impl Display, share: &str, stays: bool) {
    println!("enter {token} {}{share}", now());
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
