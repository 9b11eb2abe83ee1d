//! Contenders for service discovery.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_recipes::Baton;
use tonic::transport::Channel;

use crate::{contenders, now, wait_until_held, who};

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

pub async fn a_service(baton: &Baton, name: &str, turns: usize) -> Result<()> {
    let service = baton.service(name)?;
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
            keep_on_disconnect: Some(false),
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
