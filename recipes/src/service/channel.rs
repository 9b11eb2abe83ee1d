//! A load-balancing gRPC channel over the instances of a service.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::sync::mpsc::Sender;
use tonic::transport::channel::Change;
use tonic::transport::{Channel, Endpoint};

use super::{Instance, InstanceChange, InstanceChanges, Service};
use crate::Error;

/// Maximum number of connections to one instance.
const CONNECTIONS_MAX: u64 = 8;

/// Identifies a connection by its instance's key and an index.
type Key = (Bytes, u64);

impl Service {
    /// Returns a load-balancing channel to the service, for use with any tonic-generated client. The channel distributes calls
    /// over the ready instances by weight, and tracks instances as they register and deregister. Calls wait while no instance is
    /// ready.
    ///
    /// Calls to a crashed instance fail with `Unavailable` until its lease expires, so retry idempotent calls.
    ///
    /// # Errors
    /// The same as [`instances`](Self::instances).
    pub async fn channel(&self) -> Result<Channel, Error> {
        let plain =
            |instance: &Instance| Endpoint::from_shared(format!("http://{}", instance.address));
        self.channel_with(plain).await
    }

    /// Like [`channel`](Self::channel), but builds each instance's endpoint with `endpoint`, for example to set TLS or timeouts.
    ///
    /// ```no_run
    /// # async fn example(service: baton_recipes::Service) -> Result<(), baton_recipes::Error> {
    /// use std::time::Duration;
    /// use tonic::transport::Endpoint;
    ///
    /// let channel = service.channel_with(|instance| {
    ///     let endpoint = Endpoint::from_shared(format!("http://{}", instance.address))?;
    ///     Ok(endpoint.connect_timeout(Duration::from_secs(1)))
    /// });
    /// let channel = channel.await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as [`instances`](Self::instances). An instance for which `endpoint` fails is skipped.
    pub async fn channel_with(
        &self,
        endpoint: impl Fn(&Instance) -> Result<Endpoint, tonic::transport::Error> + Send + 'static,
    ) -> Result<Channel, Error> {
        let instances = self.changes().await?;
        let (channel, changes) = Channel::balance_channel(64);
        tokio::spawn(connect(instances, changes, endpoint));
        Ok(channel)
    }
}

/// Keeps the channel's endpoints in sync with the instances until the channel is dropped.
async fn connect(
    mut instances: InstanceChanges,
    channel: Sender<Change<Key, Endpoint>>,
    endpoint: impl Fn(&Instance) -> Result<Endpoint, tonic::transport::Error>,
) {
    let mut pool = Pool::default();
    loop {
        let changes = tokio::select! {
            changes = instances.next() => changes,
            () = channel.closed() => return,
        };
        let mut updates = Vec::new();
        for key in pool.apply(changes) {
            pool.reconnect(key, &endpoint, &mut updates);
        }
        for update in updates {
            if channel.send(update).await.is_err() {
                return;
            }
        }
    }
}

/// The connections that the channel has, and those that it should have.
#[derive(Default)]
struct Pool {
    instances: BTreeMap<Bytes, Instance>,
    /// Number of instances with each effective weight.
    weights: BTreeMap<u32, usize>,
    /// Number of connections that an instance gets for each effective weight.
    plan: BTreeMap<u32, u64>,
    /// The address and the number of connections of each instance in the channel.
    connected: BTreeMap<Bytes, (String, u64)>,
}

impl Pool {
    /// Returns the keys of the instances whose connections may be outdated.
    fn apply(&mut self, changes: Vec<InstanceChange>) -> Vec<Bytes> {
        let mut outdated = Vec::new();
        for InstanceChange { key, now, .. } in changes {
            if let Some(before) = self.instances.remove(&key) {
                *self.weights.entry(before.effective_weight()).or_default() -= 1;
            }
            if let Some(now) = now {
                *self.weights.entry(now.effective_weight()).or_default() += 1;
                self.instances.insert(key.clone(), now);
            }
            outdated.push(key);
        }
        self.weights.retain(|_, instances| *instances > 0);
        let weights: Vec<u32> = self.weights.keys().copied().collect();
        let plan = weights.iter().copied().zip(connections(&weights)).collect();
        let before = std::mem::replace(&mut self.plan, plan);
        let is_rescaled =
            |(weight, now): (&u32, &u64)| before.get(weight).is_some_and(|it| it != now);
        if self.plan.iter().any(is_rescaled) {
            outdated.extend(self.instances.keys().cloned());
        }
        outdated
    }

    /// Appends the updates that give one instance its planned connections.
    fn reconnect(
        &mut self,
        key: Bytes,
        endpoint: &impl Fn(&Instance) -> Result<Endpoint, tonic::transport::Error>,
        updates: &mut Vec<Change<Key, Endpoint>>,
    ) {
        let (address, mut kept) = self.connected.remove(&key).unwrap_or_default();
        let instance = self.instances.get(&key);
        let wanted = instance.map_or(0, |it| self.plan[&it.effective_weight()]);
        let is_same = instance.is_some_and(|it| it.address == address);
        let surplus = if is_same { wanted..kept } else { 0..kept };
        kept = kept.min(surplus.start);
        updates.extend(surplus.map(|number| Change::Remove((key.clone(), number))));
        let Some(instance) = instance else { return };
        for number in kept..wanted {
            match endpoint(instance) {
                Ok(endpoint) => updates.push(Change::Insert((key.clone(), number), endpoint)),
                Err(error) => {
                    tracing::warn!(
                        address = instance.address,
                        "skipping an instance with an invalid address: {error}"
                    );
                }
            }
        }
        self.connected
            .insert(key, (instance.address.clone(), wanted));
    }
}

/// Returns the number of connections for each weight. The channel balances evenly over connections, so weights are approximated
/// by proportional connection counts.
fn connections(weights: &[u32]) -> Vec<u64> {
    let weights = weights.iter().copied().map(u64::from);
    let max_weight = weights.clone().max().unwrap_or(0).max(1);
    let scaled = weights.map(|weight| match weight {
        0 => 0,
        weight => (weight * CONNECTIONS_MAX / max_weight).max(1),
    });
    let scaled: Vec<u64> = scaled.collect();
    let common = scaled.iter().copied().fold(0, gcd).max(1);
    scaled.into_iter().map(|number| number / common).collect()
}

fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_get_connections_in_proportion_to_their_weights() {
        assert_eq!(connections(&[1, 1, 1]), [1, 1, 1]);
        assert_eq!(connections(&[100, 50, 0]), [2, 1, 0]);
        assert_eq!(connections(&[1000, 1]), [8, 1]);
        assert_eq!(connections(&[0]), [0]);
        assert!(connections(&[]).is_empty());
    }

    #[test]
    fn a_change_affects_other_instances_only_if_it_rescales_the_weights() {
        let mut pool = Pool::default();
        let mut outdated = |id: &'static str, weight| {
            let (before, now) = (None, Some(Instance::new(id).weight(weight)));
            let key = id.into();
            pool.apply(vec![InstanceChange { before, now, key }])
        };
        assert_eq!(outdated("a", 2), ["a"]);
        assert_eq!(outdated("b", 2), ["b"]);
        assert_eq!(outdated("c", 1), ["c", "a", "b", "c"]);
    }
}
