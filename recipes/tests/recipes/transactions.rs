//! Optimistic read-modify-write transactions.

use std::sync::atomic::{AtomicUsize, Ordering};

use baton_client::{Get, Put, Txn};
use baton_recipes::{Baton, Error, Transaction, Transactions};
use baton_test_cluster::grpc_proxy::Action;
use futures_util::future::join_all;

use crate::support::{Server, on_both, open, puts};

async fn number(txn: &Transaction, key: &str) -> Result<i64, Error> {
    let value = txn.get(key).await?.unwrap_or_default();
    Ok(std::str::from_utf8(&value).unwrap().parse().unwrap_or(0))
}

/// Increments `n` and returns the new value.
async fn count(transactions: &Transactions) -> Result<i64, Error> {
    let added = transactions.run(async |txn| {
        let count = number(&txn, "n").await? + 1;
        txn.put("n", count.to_string());
        Ok(count)
    });
    added.await
}

on_both! {
    async fn concurrent_transactions_lose_no_update(server: Server) {
        let transactions = server.handle().await.transactions().tries(1000);
        let counts = join_all((0..20).map(|_| count(&transactions))).await;
        let mut counts: Vec<_> = counts.into_iter().map(Result::unwrap).collect();
        counts.sort_unstable();
        assert_eq!(counts, Vec::from_iter(1..=20));
    }

    async fn a_transaction_commits_once_when_responses_are_lost(server: Server) {
        let (proxy, client) = server.proxy().await;
        let baton = open(Baton::builder(&client)).await;
        let transactions = baton.transactions();
        let sent = AtomicUsize::new(0);
        proxy.rule(move |path, message| {
            if !puts(path, message, "n") {
                return Action::Pass;
            }
            match sent.fetch_add(1, Ordering::Relaxed) % 3 {
                0 => Action::Withhold,
                1 => Action::DropResponse,
                _ => Action::Pass,
            }
        });
        for expected in 1..=3 {
            assert_eq!(count(&transactions).await.unwrap(), expected);
            proxy.deliver().await;
        }
        assert_eq!(server.client.get(Get::key("n")).await.unwrap().kvs[0].value, "3");
    }

    async fn reads_share_a_snapshot_and_a_conflict_causes_a_retry(server: Server) {
        let both = async |value: &str| {
            let txn = Txn::new().then(Put::new("a", value)).then(Put::new("b", value));
            server.client.txn(txn).await.unwrap();
        };
        both("1").await;
        let transactions = server.handle().await.transactions();
        let tries = AtomicUsize::new(0);
        let read = transactions.run(async |txn| {
            let a = number(&txn, "a").await?;
            if tries.fetch_add(1, Ordering::Relaxed) == 0 {
                both("2").await;
            }
            let b = number(&txn, "b").await?;
            txn.put("c", "");
            txn.delete("a");
            assert_eq!(txn.get("a").await?, None);
            Ok((a, b))
        });
        assert_eq!(read.await.unwrap(), (2, 2));
        assert_eq!(tries.into_inner(), 2);
        assert_eq!(server.count("a").await, 0);
    }

    async fn a_transaction_fails_after_too_many_conflicts(server: Server) {
        let transactions = server.handle().await.transactions().tries(3);
        let client = &server.client;
        let given_up = transactions.run(async |txn| {
            number(&txn, "a").await?;
            client.put(("a", "1")).await?;
            txn.put("result", "");
            Ok(())
        });
        assert!(matches!(given_up.await, Err(Error::Contended { tries: 3 })));
        assert_eq!(server.count("result").await, 0);
    }
}
