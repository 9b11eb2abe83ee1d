//! A name server that responds only after a dial has timed out, as when the first of two is down.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::address::Party;
use super::cluster::peer_urls;
use super::sandbox::{IN_MEMORY, Sandbox};
use super::tool::run;
use crate::history::Member;
use crate::plan::Plan;

/// Longer than the timeouts of a dial, but shorter than the 5 s of the system's resolver.
const DELAY: Duration = Duration::from_secs(4);

const HEADER_BYTES: usize = 12;

/// Returns the flag with which a member dials its peers by name.
pub(super) fn flag(plan: &Plan) -> String {
    let mut pairs = Vec::new();
    for member in 1..=plan.members {
        let address = Party::Member(member).address().to_string();
        let name = format!("m{member}.chaos.test");
        let pair = |url: String| format!("{url}={}", url.replace(&address, &name));
        pairs.extend(peer_urls(plan, member).map(pair));
    }
    format!("--peer-proxies={}", pairs.join(","))
}

/// Installs the sandbox's only name server, and returns the future that runs it.
pub(super) async fn install(_: Sandbox) -> Result<impl Future<Output = ()>> {
    // No partition includes the observer.
    let address = Party::Observer.address();
    let socket = UdpSocket::bind((address, 53)).await?;
    let settings = format!("nameserver {address}\n");
    let target = run("realpath", &["-m", "/etc/resolv.conf"]).await?;
    let target = target.trim_end();
    match Path::new(target).parent() {
        // The file of systemd-resolved, which the sandbox's empty tmpfs hides.
        Some(directory) if directory.starts_with(IN_MEMORY) => {
            fs::create_dir_all(directory)?;
            fs::write(target, settings)?;
        }
        _ => {
            let own = format!("{IN_MEMORY}/resolv.conf");
            fs::write(&own, settings)?;
            run("mount", &["--bind", &own, target]).await?;
        }
    }
    Ok(serve(Arc::new(socket)))
}

async fn serve(socket: Arc<UdpSocket>) {
    let (mut query, mut responses) = ([0; 1500], JoinSet::new());
    while let Ok((length, from)) = socket.recv_from(&mut query).await {
        if let Some(response) = respond(&query[..length]) {
            let socket = socket.clone();
            responses.spawn(async move {
                tokio::time::sleep(DELAY).await;
                let _ = socket.send_to(&response, from).await;
            });
        }
    }
}

/// Responds to a query for a name whose first label is `m` and a member's number.
fn respond(query: &[u8]) -> Option<Vec<u8>> {
    let name = query.get(HEADER_BYTES..)?;
    let label = name.get(1..=usize::from(*name.first()?))?;
    let number = str::from_utf8(label).ok()?.strip_prefix('m')?;
    let member: Member = number.parse().ok()?;
    // Type and class follow the name.
    let question = name.get(..name.iter().position(|byte| *byte == 0)? + 5)?;
    let is_ipv4 = question.ends_with(&[0, 1, 0, 1]);
    let header = [0x81, 0x80, 0, 1, 0, u8::from(is_ipv4), 0, 0, 0, 0];
    let mut response = [&query[..2], &header[..], question].concat();
    if is_ipv4 {
        // A pointer to the question's name, type A, class IN, TTL 0, 4 bytes.
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        response.extend(Party::Member(member).address().octets());
    }
    Some(response)
}
