//! Certificates and their CA are rotated under load without failing a request.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use baton_client::{Client, Options, Tls};
use baton_test_cluster::certificates::{Authority, Identity};
use baton_test_cluster::process::{Cluster, poll_again};

use crate::baton;
use crate::support::PATIENCE;

/// Names files anew, as docs/security.md says: nobody ever reads half of one.
fn replace(old: &Identity, new: &Identity) {
    fs::rename(&new.key, &old.key).expect("renamed");
    fs::rename(&new.certificate, &old.certificate).expect("renamed");
}

/// From now on whoever reads `file` trusts these authorities.
fn trust(file: &Path, authorities: &[&[u8]]) {
    let next = file.with_extension("next");
    fs::write(&next, authorities.concat()).expect("written");
    fs::rename(next, file).expect("renamed");
}

/// Reads its certificate and `ca` before each connection.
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
        connect_timeout: PATIENCE,
        request_timeout: PATIENCE,
        attempt_timeout: PATIENCE,
        ..Options::default()
    };
    Client::with_renewed_tls(urls, options, tls).expect("a client")
}

/// Until every listener of every member has read changed files so many times.
async fn until_in_use(cluster: &Cluster, changes: usize) {
    for member in &cluster.members {
        // For clients, and for members.
        while count(&member.log_file(), "TLS files have changed and are in use") < 2 * changes {
            poll_again().await;
        }
    }
}

fn count(log: &Path, text: &str) -> usize {
    let log = fs::read_to_string(log).expect("a log");
    log.matches(text).count()
}

#[tokio::test]
async fn no_request_fails_while_certificates_and_their_authority_are_replaced() {
    let [old, new] = [(), ()].map(|()| Authority::new().expect("an authority"));
    let everybody = ["m0", "m1", "m2", "client"];
    let certify = |authority: &Authority| {
        everybody.map(|name| {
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
        member.start_with(&flags).expect("it starts");
    }
    for member in &mut cluster.members {
        member.serves().await.expect("it serves");
    }

    let addresses = cluster.members.iter().map(|member| member.address());
    let urls: Vec<String> = addresses.map(|it| format!("https://{it}")).collect();
    let client = client_of(&urls, &trusted, &identities[3]);
    let (is_over, answered) = (Arc::<AtomicBool>::default(), Arc::<AtomicUsize>::default());
    // One keeps its connection, the others make a new one for every two requests.
    let workers = std::iter::once(None).chain(urls.iter().cloned().map(Some));
    let workers = workers.map(|url| {
        let (client, is_over, answered) = (client.clone(), is_over.clone(), answered.clone());
        tokio::spawn(async move {
            while !is_over.load(Ordering::Relaxed) {
                let client = match &url {
                    Some(url) => client.at(url).expect("an address"),
                    None => client.clone(),
                };
                client.put(("k", "v")).await.expect("a put succeeds");
                client.get("k").await.expect("a get succeeds");
                answered.fetch_add(1, Ordering::Relaxed);
            }
        })
    });
    let workers: Vec<_> = workers.collect();
    let more_answers = async || {
        let enough = answered.load(Ordering::Relaxed) + 20;
        while answered.load(Ordering::Relaxed) < enough
            && workers.iter().all(|it| !it.is_finished())
        {
            poll_again().await;
        }
    };

    renew(&old);
    until_in_use(&cluster, 1).await;
    more_answers().await;
    trust(&trusted, &[&old_ca, &new_ca]);
    until_in_use(&cluster, 2).await;
    renew(&new);
    until_in_use(&cluster, 3).await;
    trust(&trusted, &[&new_ca]);
    until_in_use(&cluster, 4).await;
    more_answers().await;

    is_over.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.await.expect("no request failed");
    }
    for member in &cluster.members {
        // Clients try again, and would have hidden it.
        assert_eq!(count(&member.log_file(), "rejected connection"), 0);
    }

    // Connections between members stay open. One that starts anew needs new ones.
    let first = &mut cluster.members[0];
    let flags = first.mutual_tls(&identities[0], &trusted);
    first.terminate().await.expect("it leaves");
    first.start_with(&flags).expect("it starts");
    first.serves().await.expect("it serves");
    let get = client.at(&urls[0]).expect("an address").get("k").await;
    assert_eq!(get.expect("it reaches the others").count, 1);
}
