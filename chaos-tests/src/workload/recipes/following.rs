//! Recipe operations for group membership, service discovery and configuration.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_client::{Put, Txn};
use baton_recipes::{Error, Instance, Membership, Registration};
use rand::RngExt;
use serde::Deserialize;
use tokio::time::Instant;

use super::{Actor, CLEANUP_TIMEOUT, Done, HoldRecord, Incarnation, POLL_INTERVAL};
use crate::history::RecipeEvent;

pub(super) const GROUP: &str = "recipes/groups/g";
pub(super) const SERVICE: &str = "recipes/services/s";
const CONFIG: &str = "recipes/config";

/// Longer than any fault, so that a registration survives it.
const LONG: Duration = Duration::from_secs(120);
/// Shorter than the client's partition.
const SHORT: Duration = Duration::from_secs(2);

/// A registration in a group or a service.
enum Presence {
    Member(Membership),
    Instance(Registration),
}

impl Presence {
    async fn begin(
        life: &Incarnation,
        directory: &str,
        id: &str,
        value: &str,
        ttl: Duration,
    ) -> Result<Self, Error> {
        if directory == GROUP {
            let group = life.baton.group(directory)?.ttl(ttl);
            return group.join(id, value).await.map(Self::Member);
        }
        let instance = Instance::new("10.0.0.1:1").id(id).metadata("value", value);
        let service = life.baton.service(directory)?.ttl(ttl);
        service.register(instance).await.map(Self::Instance)
    }

    async fn end(self) -> Result<(), Error> {
        match self {
            Self::Member(membership) => membership.leave().await,
            Self::Instance(registration) => registration.deregister().await,
        }
    }
}

/// Returns the registered members with their values.
async fn found(life: &Incarnation, directory: &str) -> Result<BTreeMap<String, String>, Error> {
    if directory == GROUP {
        let members = life.baton.group(directory)?.members().await?.all();
        let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
        let members = members.into_iter();
        return Ok(members.map(|(id, value)| (id, text(&value))).collect());
    }
    let instances = life.baton.service(directory)?.instances().await?.all();
    let instances = instances.into_iter();
    Ok(instances
        .map(|mut it| (it.id, it.metadata.remove("value").unwrap_or_default()))
        .collect())
}

/// The shared configuration.
#[derive(Debug, Deserialize)]
struct Numbers {
    one: i64,
    other: i64,
}

impl Actor {
    pub(super) async fn attend(&mut self, life: &Incarnation) -> Done {
        let directory = if self.rng.random() { GROUP } else { SERVICE };
        if self.by_call {
            self.attend_by_call(life, directory).await;
            return Ok(());
        }
        let (id, value) = (format!("p{}", self.number), self.unique());
        let name = format!("{directory}/{id}");
        let started_at = self.now();
        let at = |error| (directory, started_at, error);
        let lapses = !self.context.stopped() && self.rng.random_range(0..8) == 0;
        let ttl = if lapses { SHORT } else { LONG };
        let joined = self.wait(
            directory,
            Presence::begin(life, directory, &id, &value, ttl),
        );
        let Some(stay) = joined.await.map_err(at)? else {
            return Ok(());
        };
        if lapses {
            return self.lapse(life, directory, &id, &value).await.map_err(at);
        }
        let there = self.recipe_op(&name, started_at, RecipeEvent::There(value.clone()));
        let mut belief = HoldRecord::new(&self.context.recorder, [there]);
        self.look_around(life, directory).await.map_err(at)?;
        self.use_it(life, &mut belief, || true).await;
        drop(belief);
        // A partitioned client leaves as if it had crashed.
        if life.session.is_alive() {
            let started_at = self.now();
            let stay = if self.carelessly { None } else { Some(stay) };
            let ended = async {
                match stay {
                    Some(stay) => stay.end().await,
                    None => Ok(()),
                }
            };
            if let Ok(Ok(())) = tokio::time::timeout(CLEANUP_TIMEOUT, ended).await {
                self.record(&name, started_at, RecipeEvent::Gone(value));
                self.look_around(life, directory).await.map_err(at)?;
            }
        }
        Ok(())
    }

    async fn look_around(&mut self, life: &Incarnation, directory: &str) -> Result<(), Error> {
        let started_at = self.now();
        if let Some(found) = self.wait(directory, found(life, directory)).await? {
            self.record(directory, started_at, RecipeEvent::Found(found));
        }
        Ok(())
    }

    /// Partitions the client until its registration expires. The client must then re-register automatically.
    async fn lapse(
        &mut self,
        life: &Incarnation,
        directory: &str,
        id: &str,
        value: &str,
    ) -> Result<(), Error> {
        life.process.cut_off();
        tokio::time::sleep(SHORT * 3).await;
        life.process.reconnect();
        let started_at = self.now();
        let is_found = async {
            while found(life, directory)
                .await
                .ok()
                .and_then(|mut it| it.remove(id))
                .as_deref()
                != Some(value)
            {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(CLEANUP_TIMEOUT, is_found)
            .await
            .is_err()
        {
            self.record(
                format!("{directory}/{id}"),
                started_at,
                RecipeEvent::Overlooked,
            );
        }
        Ok(())
    }

    pub(super) async fn configure(&mut self, life: &Incarnation) -> Done {
        let started_at = self.now();
        let at = |error| (CONFIG, started_at, error);
        let checks = !self.carelessly;
        let config = life.baton.config::<Numbers>(format!("{CONFIG}/"));
        let config = config.check(move |numbers| match checks && numbers.one < 0 {
            true => Err("it is bad"),
            false => Ok(()),
        });
        // The configuration may be missing or invalid.
        let config = match self.wait(CONFIG, config.open()).await {
            Err(Error::Config(_)) => None,
            config => config.map_err(at)?,
        };
        let set_at = self.set_numbers(life).await.map_err(at)?;
        let Some(config) = config else { return Ok(()) };
        let mut last = 0;
        let started_at = self.now();
        let mut end = Instant::now() + Duration::from_millis(self.rng.random_range(10..=300));
        loop {
            let revision = config.revision();
            if revision != last {
                last = revision;
                let numbers = config.get();
                let numbers = (numbers.one, numbers.other);
                // Both values come from the same configuration only if the revision is unchanged.
                if config.revision() == revision {
                    self.record(CONFIG, started_at, RecipeEvent::Used { numbers, revision });
                }
            }
            let is_known = revision >= set_at || config.fault().is_some();
            if Instant::now() >= end {
                if is_known {
                    return Ok(());
                }
                if self.now() > started_at + crate::history::nanos(CLEANUP_TIMEOUT) {
                    self.record(CONFIG, started_at, RecipeEvent::Overlooked);
                    return Ok(());
                }
                end = Instant::now();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Writes the configuration and returns its revision.
    async fn set_numbers(&mut self, life: &Incarnation) -> Result<i64, Error> {
        let client = &life.process.client;
        self.serial += 1;
        let number = i64::try_from(self.serial).unwrap_or(0) * 1000 + i64::from(self.number);
        let bad = if self.carelessly { 2 } else { 1 };
        let number = match self.rng.random_range(0..4) < bad {
            true => -number,
            false => number,
        };
        let put = |field: &str| Put::new(format!("{CONFIG}/{field}"), number.to_string());
        let set = self.unacknowledged(CONFIG, self.now(), RecipeEvent::Set(number));
        let mut fields = Txn::new().then(put("one"));
        if !self.carelessly || self.rng.random() {
            fields = fields.then(put("other"));
        }
        let response = client.txn(fields).await?;
        set.acknowledge();
        Ok(response.header.map_or(0, |header| header.revision))
    }
}
