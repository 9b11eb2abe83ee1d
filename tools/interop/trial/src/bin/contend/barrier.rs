//! Contenders that meet at a barrier in each round, then share a run-once task and reserve three numbers from a counter.

use anyhow::{Context, Result, ensure};
use baton_client::Client;
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_recipes::{Barrier, CountdownLatch, Error, Group, Session};
use tonic::Streaming;
use tonic::transport::Channel;

use crate::{contenders, now, wait_until_held, who};

pub async fn by_recipes(client: &Client, session: Session, name: &str, turns: usize) -> Result<()> {
    let numbers = session.counter(name)?;
    for turn in 0..turns {
        let place = format!("{name}-{turn}");
        let barrier = Barrier::new(client, &*place)?;
        barrier.close().await?;
        let latch = CountdownLatch::new(client, &*place, contenders()?)?;
        let arrived = now();
        // The last contender to arrive releases the others.
        if latch.arrive(&who()).await? == 0 {
            barrier.open().await?;
        }
        latch.wait().await?;
        barrier.wait().await?;
        println!("met {turn} {arrived} {}", now());
        gather(client, &format!("{place}-group"), turn).await?;
        let work = async |_| {
            println!("did {turn}");
            Ok::<_, Error>(who())
        };
        let result = session.run_once(place)?.run(work).await?;
        println!("got {turn} {}", String::from_utf8_lossy(&result));
        let requested_at = now();
        let end = numbers.add(3).await?;
        println!("took {} {end} {requested_at} {}", end - 3, now());
    }
    session.close().await.context("close the session")
}

/// Joins a group, and counts the members once all have joined.
async fn gather(client: &Client, name: &str, turn: usize) -> Result<()> {
    let group = Group::new(client, name)?;
    let membership = group.join(&who(), "").await?;
    for step in ["joined", "counted"] {
        let latch = CountdownLatch::new(client, format!("{name}-{step}"), contenders()?)?;
        latch.arrive(&who()).await?;
        latch.wait().await?;
        if step == "joined" {
            println!("saw {turn} {}", group.members().await?.all().len());
        }
    }
    membership.leave().await?;
    Ok(())
}

pub async fn by_calls(mut baton: BatonClient<Channel>, name: &str, turns: usize) -> Result<()> {
    for turn in 0..turns {
        let place = format!("{name}-{turn}");
        let barrier = pb::BarrierRequest {
            barrier: place.clone(),
        };
        baton.close_barrier(barrier.clone()).await?;
        let arrived = now();
        let arrival = pb::ArriveAtLatchRequest {
            latch: place.clone(),
            count: contenders()?,
            who: who(),
        };
        if baton.arrive_at_latch(arrival).await?.into_inner().missing == 0 {
            baton.open_barrier(barrier.clone()).await?;
        }
        let latch = pb::WaitAtLatchRequest {
            latch: place,
            count: 0,
        };
        let latch = last(baton.wait_at_latch(latch).await?.into_inner()).await?;
        let barrier = last(baton.wait_at_barrier(barrier).await?.into_inner()).await?;
        ensure!(latch.missing == 0 && barrier.open, "did not wait");
        println!("met {turn} {arrived} {}", now());
        gather_by_calls(&mut baton, &format!("{name}-{turn}-group"), turn).await?;
        let requested_at = now();
        let numbers = pb::CountRequest {
            counter: name.to_owned(),
            add: 3,
        };
        let taken = baton.count(numbers).await?.into_inner();
        println!(
            "took {} {} {requested_at} {}",
            taken.before,
            taken.value,
            now()
        );
    }
    Ok(())
}

async fn gather_by_calls(baton: &mut BatonClient<Channel>, group: &str, turn: usize) -> Result<()> {
    let wanted = pb::HoldRequest {
        what: Some(What::Group(group.to_owned())),
        member: who(),
        ..pb::HoldRequest::default()
    };
    let _membership = wait_until_held(baton, wanted).await?;
    for step in ["joined", "counted"] {
        let latch = format!("{group}-{step}");
        let arrival = pb::ArriveAtLatchRequest {
            latch: latch.clone(),
            count: contenders()?,
            who: who(),
        };
        baton.arrive_at_latch(arrival).await?;
        let latch = pb::WaitAtLatchRequest { latch, count: 0 };
        last(baton.wait_at_latch(latch).await?.into_inner()).await?;
        if step == "joined" {
            let group = pb::ListGroupRequest {
                group: group.to_owned(),
            };
            let members = baton.list_group(group).await?.into_inner().members;
            println!("saw {turn} {}", members.len());
        }
    }
    Ok(())
}

async fn last<T>(mut responses: Streaming<T>) -> Result<T> {
    let mut last = None;
    while let Some(response) = responses.message().await? {
        last = Some(response);
    }
    last.context("no response")
}
