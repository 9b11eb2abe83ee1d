//! Certificates and their CA are rotated under load without failing a request.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use baton_client::{Client, Options, Tls};
use baton_test_cluster::certificates::{Authority, Identity};
use baton_test_cluster::process::{Cluster, poll_again};

use crate::baton;
use crate::support::TIMEOUT;

/// Replaces a certificate and its key by renaming, as docs/security.md advises, so that no reader sees a partial file.
fn replace(old: &Identity, new: &Identity) {
    fs::rename(&new.key, &old.key).expect("renamed");
    fs::rename(&new.certificate, &old.certificate).expect("renamed");
}

/// Atomically replaces the CA bundle in `file`.
fn trust(file: &Path, authorities: &[&[u8]]) {
    let next = file.with_extension("next");
    fs::write(&next, authorities.concat()).expect("written");
    fs::rename(next, file).expect("renamed");
}

/// Returns a client that rereads its certificate and `ca` for each connection.
fn client_of(urls: &[String], ca: &Path, identity: &Identity) -> Client {
    let (ca, identity) = (ca.to_owned(), identity.clone());
    let tls = move || {
        Ok(Tls {
            ca: fs::read(&ca)?,
            identity: Some(baton_client::Identity {
                certificates: fs::read(&identity.certificate)?,
                key: fs::read(&identity.key)?,
            }),
            ..Tls::default()
        })
    };
    // An abandoned handshake would be logged as a rejected connection.
    let options = Options {
        connect_timeout: TIMEOUT,
        request_timeout: TIMEOUT,
        attempt_timeout: TIMEOUT,
        ..Options::default()
    };
    Client::with_renewed_tls(urls, options, tls).expect("a client")
}

/// Waits until every listener of every member has reloaded its TLS files `changes` times.
async fn until_in_use(cluster: &Cluster, changes: usize) {
    for member in &cluster.members {
        // Each member has a client listener and a peer listener.
        while count(&member.log_file(), "reloaded changed TLS files") < 2 * changes {
            poll_again().await;
        }
    }
}

fn count(log: &Path, text: &str) -> usize {
    let log = fs::read_to_string(log).expect("a log");
    log.matches(text).count()
}

#[tokio::test]
#[ignore = "slow"]
async fn no_request_fails_while_certificates_and_their_ca_are_rotated() {
    let [old, new] = [(), ()].map(|()| Authority::new().expect("a CA"));
    let names = ["m0", "m1", "m2", "client"];
    let certify = |authority: &Authority| {
        names.map(|name| {
            authority
                .certify(name, &["127.0.0.1"])
                .expect("a certificate")
        })
    };
    let identities = certify(&old);
    let renew = |authority| {
        for (old, new) in identities.iter().zip(&certify(authority)) {
            replace(old, new);
        }
    };
    let trusted = old.certificate();
    let old_ca = fs::read(&trusted).expect("a certificate");
    let new_ca = fs::read(new.certificate()).expect("a certificate");

    let mut cluster = Cluster::new(&baton(), 3).expect("a directory");
    for (member, identity) in cluster.members.iter_mut().zip(&identities) {
        let flags = member.mutual_tls(identity, &trusted);
        member.start_with(&flags).expect("start");
    }
    for member in &mut cluster.members {
        member.serves().await.expect("wait until ready");
    }

    let addresses = cluster.members.iter().map(|member| member.address());
    let urls: Vec<String> = addresses.map(|it| format!("https://{it}")).collect();
    let client = client_of(&urls, &trusted, &identities[3]);
    let (is_done, completed) = (Arc::<AtomicBool>::default(), Arc::<AtomicUsize>::default());
    // One worker keeps its connection. The other workers reconnect every two requests.
    let workers = std::iter::once(None).chain(urls.iter().cloned().map(Some));
    let workers = workers.map(|url| {
        let (client, is_done, completed) = (client.clone(), is_done.clone(), completed.clone());
        tokio::spawn(async move {
            while !is_done.load(Ordering::Relaxed) {
                let client = match &url {
                    Some(url) => client.at(url).expect("an address"),
                    None => client.clone(),
                };
                client.put(("k", "v")).await.expect("a put succeeds");
                client.get("k").await.expect("a get succeeds");
                completed.fetch_add(1, Ordering::Relaxed);
            }
        })
    });
    let workers: Vec<_> = workers.collect();
    let more_responses = async || {
        let enough = completed.load(Ordering::Relaxed) + 20;
        while completed.load(Ordering::Relaxed) < enough
            && workers.iter().all(|it| !it.is_finished())
        {
            poll_again().await;
        }
    };

    renew(&old);
    until_in_use(&cluster, 1).await;
    more_responses().await;
    trust(&trusted, &[&old_ca, &new_ca]);
    until_in_use(&cluster, 2).await;
    renew(&new);
    until_in_use(&cluster, 3).await;
    trust(&trusted, &[&new_ca]);
    until_in_use(&cluster, 4).await;
    more_responses().await;

    is_done.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.await.expect("no request failed");
    }
    for member in &cluster.members {
        // Client retries would hide a rejected connection.
        assert_eq!(count(&member.log_file(), "rejected connection"), 0);
    }

    // Peer connections stay open, so only a restart tests peer handshakes with the new certificates.
    let first = &mut cluster.members[0];
    let flags = first.mutual_tls(&identities[0], &trusted);
    first.terminate().await.expect("stop");
    first.start_with(&flags).expect("start");
    first.serves().await.expect("wait until ready");
    let get = client.at(&urls[0]).expect("an address").get("k").await;
    assert_eq!(get.expect("a linearizable read").count, 1);
}
