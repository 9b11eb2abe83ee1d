//! A load-balancing gRPC channel over the instances of a service.

use std::collections::BTreeMap;

use tokio::sync::mpsc::Sender;
use tonic::transport::channel::Change;
use tonic::transport::{Channel, Endpoint};

use super::{Instance, Instances, Service, Status};
use crate::Error;

/// Maximum number of connections to one instance.
const CONNECTIONS_MAX: u64 = 8;

/// Identifies a connection by instance ID and index.
type Key = (String, u64);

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
        let instances = self.instances().await?;
        let (channel, changes) = Channel::balance_channel(64);
        tokio::spawn(connect(instances, changes, endpoint));
        Ok(channel)
    }
}

/// Keeps the channel's endpoints in sync with the instances until the channel is dropped.
async fn connect(
    mut instances: Instances,
    changes: Sender<Change<Key, Endpoint>>,
    endpoint: impl Fn(&Instance) -> Result<Endpoint, tonic::transport::Error>,
) {
    let mut connected: BTreeMap<Key, String> = BTreeMap::new();
    loop {
        let all = instances.all();
        let mut wanted = BTreeMap::new();
        for (instance, connections) in all.iter().zip(connections(&all)) {
            for number in 0..connections {
                wanted.insert((instance.id.clone(), number), instance);
            }
        }
        let mut updates = Vec::new();
        connected.retain(|key, _| {
            let stays = wanted.contains_key(key);
            if !stays {
                updates.push(Change::Remove(key.clone()));
            }
            stays
        });
        for (key, instance) in wanted {
            if connected.get(&key) == Some(&instance.address) {
                continue;
            }
            match endpoint(instance) {
                Ok(endpoint) => updates.push(Change::Insert(key.clone(), endpoint)),
                Err(error) => {
                    tracing::warn!(
                        address = instance.address,
                        "skipping an instance with an invalid address: {error}"
                    );
                }
            }
            connected.insert(key, instance.address.clone());
        }
        for change in updates {
            if changes.send(change).await.is_err() {
                return;
            }
        }
        tokio::select! {
            () = instances.changed() => {}
            () = changes.closed() => return,
        }
    }
}

/// Returns the number of connections for each instance. The channel balances evenly over connections, so weights are approximated
/// by proportional connection counts.
fn connections(instances: &[Instance]) -> Vec<u64> {
    let weight = |instance: &Instance| match instance.status {
        Status::Ready => u64::from(instance.weight),
        _ => 0,
    };
    let max_weight = instances.iter().map(weight).max().unwrap_or(0).max(1);
    let scaled = instances.iter().map(weight).map(|weight| match weight {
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
        let connections = |weights: &[u32]| {
            let instances = weights
                .iter()
                .map(|weight| Instance::new("a").weight(*weight));
            connections(&instances.collect::<Vec<_>>())
        };
        assert_eq!(connections(&[1, 1, 1]), [1, 1, 1]);
        assert_eq!(connections(&[100, 50, 0]), [2, 1, 0]);
        assert_eq!(connections(&[1000, 1]), [8, 1]);
        assert_eq!(connections(&[0]), [0]);
        assert!(connections(&[]).is_empty());
    }
}
