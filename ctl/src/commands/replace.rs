//! `batonctl member replace`: replaces a member that lost its data.

use std::convert::Infallible;
use std::time::Duration;

use baton_client::{Client, Delete, Get, Put};
use baton_proto::etcdserverpb as pb;
use baton_recipes_core::RESERVED;
use prost::Message;

use super::member::add;
use super::member::lookup::Lookup;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::{Reply, print_stderr};
use crate::progress::waiting;

/// Timeout for the status request that checks whether a member is running.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between polls of the members.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long to retry adding the replacement. A member counts as healthy only after it has been connected for five seconds.
const ADD_TIMEOUT: Duration = Duration::from_secs(30);

/// Removes a member, adds a replacement with the same peer URLs, and waits until the replacement serves. Resumes an
/// interrupted attempt.
pub async fn replace(context: &Context, argument: &str) -> Result<()> {
    let client = &context.client;
    let lookup = Lookup::new(client, argument).await?;
    let members = &lookup.list.members;
    // Between the removal and the addition, only this key records the member's peer URLs and role.
    let record = format!("{RESERVED}replacements/{argument}");
    let lost = match lookup.member()? {
        Some(lost) => {
            check_stopped(context, lost).await?;
            check_others_have_started(members, lost)?;
            // A cluster that refuses writes must still be repairable.
            let _ = client
                .put(Put::new(record.clone(), lost.encode_to_vec()))
                .await;
            client.member_remove(lost.id).await?;
            print_stderr(format_args!(
                "removed member {:x} at {}",
                lost.id,
                lost.peer_ur_ls.join(",")
            ));
            lost.clone()
        }
        None => match recorded(client, &record).await {
            Some(lost) => lost,
            None => return resume_waiting(context, argument, &lookup).await,
        },
    };
    let added = add::with_retries(client, &lost, ADD_TIMEOUT)
        .await
        .map_err(|failure| {
            Failure::error(format!(
                "{}\nTo add the replacement, run the same command again",
                failure.text
            ))
        })?;
    let _ = client.delete(Delete::key(record)).await;
    let new = added.member.unwrap_or_default().id;
    print_stderr(format_args!("added replacement member {new:x}"));
    let name = if lost.name.is_empty() {
        "NAME"
    } else {
        &lost.name
    };
    wait_for(context, name, new, &added.members, &lost.client_ur_ls).await
}

/// Returns the member that an interrupted attempt removed.
async fn recorded(client: &Client, key: &str) -> Option<pb::Member> {
    let record = client.get(Get::key(key)).await.ok()?.kvs.pop()?;
    pb::Member::decode(record.value).ok()
}

/// Waits for the replacement that an interrupted attempt added, which is the only member without a name.
async fn resume_waiting(context: &Context, name: &str, lookup: &Lookup<'_>) -> Result<()> {
    let members = &lookup.list.members;
    let mut nameless = members.iter().filter(|member| member.name.is_empty());
    let (Some(added), None) = (nameless.next(), nameless.next()) else {
        return Err(Failure::error(format!(
            "{}. If it was removed, add it again: batonctl member add {name} --peer-urls=URL",
            lookup.not_found()
        )));
    };
    let (id, urls) = (added.id, added.peer_ur_ls.join(","));
    print_stderr(format_args!(
        "member {id:x} was already added at {urls} but has not started"
    ));
    wait_for(context, name, id, members, &[]).await
}

async fn check_stopped(context: &Context, lost: &pb::Member) -> Result<()> {
    let name = &lost.name;
    let responding = responding_member(context, &lost.client_ur_ls).await;
    if let Some((url, _)) = responding.filter(|(_, id)| *id == lost.id) {
        return Err(Failure::error(format!(
            "member {name} is responding at {url}, so it has not lost its data. To replace it, stop it first, provided that the \
             other members keep quorum"
        )));
    }
    Ok(())
}

/// Fails if too many other members have never started, in which case etcd's reconfiguration check would reject the
/// replacement. Must run before `lost` is removed.
fn check_others_have_started(members: &[pb::Member], lost: &pb::Member) -> Result<()> {
    let others = members
        .iter()
        .filter(|member| member.id != lost.id && !member.is_learner);
    let (started, unstarted): (Vec<_>, Vec<_>) = others.partition(|member| !member.name.is_empty());
    let with_successor = started.len() + unstarted.len() + 1;
    if lost.is_learner || unstarted.is_empty() || started.len() > with_successor / 2 {
        return Ok(());
    }
    let unstarted = unstarted
        .iter()
        .map(|member| format!("{:x} at {}", member.id, member.peer_ur_ls.join(",")));
    Err(Failure::error(format!(
        "previously added members have not started: {}. Start them, or remove them with `batonctl member remove ID`, then run \
         this command again. Nothing was changed",
        unstarted.collect::<Vec<_>>().join("; ")
    )))
}

/// Prints how to start the new member and waits until it serves. `client_urls` are the URLs of the replaced member.
async fn wait_for(
    context: &Context,
    name: &str,
    new: u64,
    members: &[pb::Member],
    client_urls: &[String],
) -> Result<()> {
    print_stderr(format_args!(
        "waiting for the new member: start {name} with an empty data directory and its usual flags, but with\n  \
         --initial-cluster={}\n  --initial-cluster-state=existing\nA member with --autopilot needs neither flag.",
        initial_cluster(members, name, new)
    ));
    let serves = async {
        tokio::select! {
            served = serves(context, name, new) => served,
            never = warn_of_wrong_member(context, name, new, client_urls) => match never {},
        }
    };
    let (members, name) = waiting(&format!("waiting for {name}"), serves).await?;
    let cluster = members.header.unwrap_or_default().cluster_id;
    let text = format!("Member {name} is {new:x} now, and serves in cluster {cluster:x}");
    context.output.print(&Reply::MembersChanged(&members, text))
}

/// Formats the value of `--initial-cluster`. Only the new member's name must be exact.
fn initial_cluster(members: &[pb::Member], name: &str, new: u64) -> String {
    let listed = members.iter().flat_map(|member| {
        let name = match member.id == new {
            true => name.to_owned(),
            false if member.name.is_empty() => format!("{:x}", member.id),
            false => member.name.clone(),
        };
        let urls = member.peer_ur_ls.iter();
        urls.map(move |url| format!("{name}={url}"))
    });
    listed.collect::<Vec<_>>().join(",")
}

/// Warns if a member other than `new` responds at `client_urls`. A server started with the wrong flags may have formed
/// its own single-member cluster.
async fn warn_of_wrong_member(
    context: &Context,
    name: &str,
    new: u64,
    client_urls: &[String],
) -> Infallible {
    loop {
        let responding = responding_member(context, client_urls).await;
        if let Some((url, other)) = responding.filter(|(_, id)| *id != new) {
            print_stderr(format_args!(
                "{url} responds as member {other:x}, expected {new:x}: {name} was started with other flags or with old data, \
                 and writes to it do not reach this cluster. Stop it and restart it as described above"
            ));
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until member `new` has started. Returns the member list and the name that the member published.
async fn serves(
    context: &Context,
    name: &str,
    new: u64,
) -> Result<(pb::MemberListResponse, String)> {
    loop {
        let members = context.client.member_list(true).await.map_err(|error| {
            let why = Failure::from(error).text;
            Failure::error(format!(
                "{why}\nTo resume waiting for {name}, run the same command again"
            ))
        })?;
        let now = members.members.iter().find(|member| member.id == new);
        let Some(now) = now else {
            return Err(Failure::error(format!(
                "member {new:x} was removed before it became ready"
            )));
        };
        if !now.name.is_empty() {
            let name = now.name.clone();
            return Ok((members, name));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the first of `urls` at which a member responds, and that member's ID.
async fn responding_member<'a>(context: &Context, urls: &'a [String]) -> Option<(&'a str, u64)> {
    for url in urls {
        let Ok(client) = context.client.at(url) else {
            continue;
        };
        let status = tokio::time::timeout(STATUS_TIMEOUT, client.status()).await;
        if let Some(header) = status.ok().and_then(|s| s.ok()?.header) {
            return Some((url, header.member_id));
        }
    }
    None
}
