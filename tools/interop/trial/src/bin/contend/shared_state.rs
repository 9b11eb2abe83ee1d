//! Contenders for service discovery, a shared rate limiter and a shared configuration.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use baton_client::Client;
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_recipes::{Config, Error, RateLimiter, Service, Session};
use serde::Deserialize;
use tonic::transport::Channel;

use crate::{contenders, now, wait_until_held, who};

/// Permits per period, which is also the burst size.
const RATE: (u32, Duration) = (10, Duration::from_millis(100));

/// Two numbers that are always equal.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Settings {
    one: i64,
    other: i64,
}

/// Returns whether all instances are from this turn or a later one. After the last turn, some may have deregistered.
fn are_found<'a>(
    addresses: impl Iterator<Item = &'a str>,
    turn: usize,
    turns: usize,
) -> Result<bool> {
    let mut found = BTreeSet::new();
    for address in addresses {
        let (who, turn_of) = address.split_once(':').context("an address has a port")?;
        if turn_of.parse::<usize>()? < turn {
            return Ok(false);
        }
        found.insert(who);
    }
    Ok(turn == turns || found.len() == contenders()? as usize)
}

pub async fn a_service(client: &Client, name: &str, turns: usize) -> Result<()> {
    let service = Service::new(client, name)?;
    let mut instances = service.instances().await?;
    for turn in 0..=turns {
        let registered = now();
        let registration = service.register(format!("{}:{turn}", who())).await?;
        loop {
            let all = instances.all();
            if are_found(all.iter().map(|it| &*it.address), turn, turns)? {
                break;
            }
            instances.changed().await;
        }
        if turn < turns {
            println!("found {turn} {registered} {}", now());
        }
        registration.deregister().await?;
    }
    Ok(())
}

pub async fn a_service_by_calls(
    mut baton: BatonClient<Channel>,
    name: &str,
    turns: usize,
) -> Result<()> {
    for turn in 0..=turns {
        let registered = now();
        let instance = pb::Instance {
            address: format!("{}:{turn}", who()),
            ..pb::Instance::default()
        };
        let wanted = pb::HoldRequest {
            what: Some(What::Service(name.to_owned())),
            instance: Some(instance),
            ..pb::HoldRequest::default()
        };
        let _registration = wait_until_held(&mut baton, wanted).await?;
        let service = pb::FindServiceRequest {
            service: name.to_owned(),
        };
        let mut found = baton.watch_service(service).await?.into_inner();
        loop {
            let all = found
                .message()
                .await?
                .context("the response stream ended")?;
            let addresses = all.instances.iter().map(|it| &*it.address);
            if are_found(addresses, turn, turns)? {
                break;
            }
        }
        if turn < turns {
            println!("found {turn} {registered} {}", now());
        }
    }
    Ok(())
}

pub async fn a_rate(client: &Client, name: &str, turns: usize) -> Result<()> {
    let limiter = RateLimiter::new(client, name, RATE.0, RATE.1)?;
    for _ in 0..turns {
        let requested_at = now();
        limiter.acquire().await?;
        println!("permitted {requested_at} {}", now());
    }
    Ok(())
}

pub async fn a_configuration(session: Session, name: &str, turns: usize) -> Result<()> {
    let last = turns as i64 * i64::from(contenders()?);
    let mut config = Config::<Settings>::open(session.client(), format!("{name}/")).await?;
    let mut settings = config.get();
    for turn in 0.. {
        println!("configured {} {}", settings.one, settings.other);
        if settings.one == last {
            break;
        }
        if turn < turns {
            change(&session, name).await?;
        }
        settings = config.changed().await;
    }
    session.close().await.context("close the session")
}

pub async fn a_configuration_by_calls(
    mut baton: BatonClient<Channel>,
    session: Session,
    name: &str,
    turns: usize,
) -> Result<()> {
    let last = turns as i64 * i64::from(contenders()?);
    let prefix = format!("{name}/");
    let mut configurations = baton
        .follow(pb::FollowRequest { prefix })
        .await?
        .into_inner();
    for turn in 0.. {
        let response = configurations.message().await?;
        let values = response.context("the response stream ended")?.values;
        let number = |key| values.get(key).map_or(Ok(0), |text| text.parse::<i64>());
        let one = number("one")?;
        println!("configured {one} {}", number("other")?);
        if one == last {
            break;
        }
        if turn < turns {
            change(&session, name).await?;
        }
    }
    session.close().await.context("close the session")
}

/// Increments both numbers.
async fn change(session: &Session, name: &str) -> Result<(), Error> {
    let transactions = session.transactions().tries(u32::MAX);
    let add = async |txn: baton_recipes::Transaction| {
        let one = txn.get(format!("{name}/one")).await?.unwrap_or_default();
        let one = String::from_utf8_lossy(&one).parse().unwrap_or(0);
        for key in ["one", "other"] {
            txn.put(format!("{name}/{key}"), (one + 1).to_string());
        }
        Ok::<i64, Error>(one)
    };
    transactions.run(add).await.map(drop)
}
