//! `batonctl member replace`: replaces a member that lost its data.

use std::convert::Infallible;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use tokio::time::Instant;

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

/// Removes the member called `name`, adds a replacement with the same peer URLs, and waits until the replacement serves.
/// Resumes waiting if an interrupted attempt has already added the replacement.
pub async fn replace(context: &Context, name: &str) -> Result<()> {
    let client = &context.client;
    let members = client.member_list(true).await?.members;
    let mut nameless = members.iter().filter(|member| member.name.is_empty());
    let is_named = members.iter().any(|member| member.name == name);
    if let (false, Some(added), None) = (is_named, nameless.next(), nameless.next()) {
        let (id, urls) = (added.id, added.peer_ur_ls.join(","));
        print_stderr(format_args!(
            "member {id:x} was already added at {urls} but has not started"
        ));
        return wait_for(context, name, id, &members, &[]).await;
    }
    let lost = find(&members, name)?;
    let responding = responding_member(context, &lost.client_ur_ls).await;
    if let Some((url, _)) = responding.filter(|(_, id)| *id == lost.id) {
        return Err(Failure::error(format!(
            "member {name} is responding at {url}, so it has not lost its data. To replace it, stop it first"
        )));
    }
    check_others_have_started(&members, lost)?;
    client.member_remove(lost.id).await?;
    let urls = lost.peer_ur_ls.join(",");
    // Print the peer URLs now: they are needed to add the replacement manually if this command is interrupted.
    print_stderr(format_args!("removed member {:x} at {urls}", lost.id));
    let added = add(context, lost).await;
    let added = added.map_err(|error| {
        let role = match (lost.is_observer, lost.is_learner) {
            (true, _) => " --observer",
            (_, true) => " --learner",
            _ => "",
        };
        let next = format!(
            "add the replacement with: batonctl member add {name} --peer-urls={urls}{role}"
        );
        Failure::error(format!("{}\n{next}", Failure::from(error).text))
    })?;
    let new = added.member.unwrap_or_default().id;
    print_stderr(format_args!("added replacement member {new:x}"));
    wait_for(context, name, new, &added.members, &lost.client_ur_ls).await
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

/// Adds the replacement for `lost`, retrying until the other members have been connected long enough to count as healthy.
async fn add(
    context: &Context,
    lost: &pb::Member,
) -> std::result::Result<pb::MemberAddResponse, baton_client::Error> {
    let started_at = Instant::now();
    let mut is_reported = false;
    loop {
        let urls = lost.peer_ur_ls.clone();
        let added = match lost.is_observer {
            true => context.client.member_add_observer(urls).await,
            false => context.client.member_add(urls, lost.is_learner).await,
        };
        let is_early = matches!(&added, Err(error) if error
            .refusal()
            .is_some_and(|refusal| refusal.message == "etcdserver: unhealthy cluster"));
        if !is_early || started_at.elapsed() > ADD_TIMEOUT {
            return added;
        }
        if !std::mem::replace(&mut is_reported, true) {
            print_stderr(
                "waiting until the other members have been connected long enough for a membership change",
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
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
         --initial-cluster={}\n  --initial-cluster-state=existing",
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
            return std::future::pending().await;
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

fn find<'a>(members: &'a [pb::Member], name: &str) -> Result<&'a pb::Member> {
    let named: Vec<&pb::Member> = members.iter().filter(|m| m.name == name).collect();
    match named[..] {
        [member] => Ok(member),
        [] => {
            let names = members.iter().map(|m| m.name.as_str());
            let mut names: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
            names.sort_unstable();
            Err(Failure::error(format!(
                "member {name} not found; the members are: {}. If it was removed, add it again: batonctl member add {name} \
                 --peer-urls=URL",
                names.join(", ")
            )))
        }
        _ => Err(Failure::error(format!(
            "several members are named {name}: remove the failed one by its ID, then add a new member"
        ))),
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
