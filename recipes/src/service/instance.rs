//! A service instance, and its conversion to and from the stored record.

use std::collections::BTreeMap;

use baton_client::mvccpb::KeyValue;
use baton_recipes_core::discovery::{self, Record};

use crate::Error;

/// Whether an instance accepts new requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// The instance accepts new requests.
    #[default]
    Ready,
    /// The instance finishes its in-flight requests and accepts no new ones.
    Draining,
    /// The instance is currently unable to serve requests, for example because its health check fails.
    Failing,
}

impl std::fmt::Display for Status {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Ready => "ready",
            Self::Draining => "draining",
            Self::Failing => "failing",
        })
    }
}

/// One process that provides a service.
///
/// ```
/// use baton_recipes::Instance;
///
/// let instance = Instance::new("10.0.0.7:8080").weight(2).metadata("zone", "a");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Instance {
    /// The ID, which is unique within the service. It may be any text.
    pub id: String,
    /// The network address, such as `10.0.0.7:8080`.
    pub address: String,
    /// The load-balancing weight, relative to the other instances.
    pub weight: u32,
    /// Whether the instance accepts new requests.
    pub status: Status,
    /// Application-defined metadata.
    pub metadata: BTreeMap<String, String>,
}

impl<S: AsRef<str>> From<S> for Instance {
    fn from(address: S) -> Self {
        Self::new(address.as_ref())
    }
}

impl Instance {
    /// Returns a ready instance with this address, which is also its default ID.
    pub fn new(address: impl Into<String>) -> Self {
        let address = address.into();
        Self {
            id: address.clone(),
            address,
            weight: 1,
            status: Status::Ready,
            metadata: BTreeMap::new(),
        }
    }

    /// Sets the ID. The default is the address.
    #[must_use]
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = id.into();
        self
    }

    /// Sets the load-balancing weight (default 1). An instance receives requests in proportion to its weight, and none with
    /// weight 0.
    #[must_use]
    pub fn weight(mut self, weight: u32) -> Self {
        self.weight = weight;
        self
    }

    /// Sets the initial status.
    #[must_use]
    pub fn status(mut self, status: Status) -> Self {
        self.status = status;
        self
    }

    /// Adds a metadata entry.
    #[must_use]
    pub fn metadata(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(name.into(), value.into());
        self
    }

    /// Returns the weight if the instance is ready, and otherwise 0.
    pub(super) fn effective_weight(&self) -> u32 {
        match self.status {
            Status::Ready => self.weight,
            _ => 0,
        }
    }

    /// # Errors
    /// [`Error::Invalid`] if the instance has no address.
    pub(super) fn record(&self) -> Result<Record, Error> {
        let status = match self.status {
            Status::Ready => discovery::Status::Ready,
            Status::Draining => discovery::Status::Draining,
            Status::Failing => discovery::Status::Failing,
        };
        let record = Record::new(discovery::Instance {
            id: String::new(),
            address: self.address.clone(),
            weight: Some(self.weight),
            status: status.into(),
            metadata: self.metadata.clone(),
        });
        record.ok_or_else(|| {
            Error::Invalid(
                "instance address must not be empty: use an address such as 10.0.0.7:8080"
                    .to_owned(),
            )
        })
    }

    /// Returns `None` if the pair is not a valid instance of the service with this prefix.
    pub(super) fn decode(prefix: &str, pair: &KeyValue) -> Option<Self> {
        let stored = Record::decode(&pair.value)?.into_instance(prefix, &pair.key)?;
        Some(Self {
            status: match stored.status() {
                discovery::Status::Ready => Status::Ready,
                discovery::Status::Draining => Status::Draining,
                discovery::Status::Failing => Status::Failing,
            },
            weight: stored.weight(),
            id: stored.id,
            address: stored.address,
            metadata: stored.metadata,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_round_trips_through_its_stored_form() {
        let instance = Instance::new("10.0.0.7:8080")
            .id("a")
            .weight(3)
            .metadata("zone", "b");
        for status in [Status::Ready, Status::Draining, Status::Failing] {
            let instance = instance.clone().status(status);
            let stored = KeyValue {
                key: "s/a".into(),
                value: instance.record().unwrap().encode(),
                ..KeyValue::default()
            };
            assert_eq!(Instance::decode("s/", &stored), Some(instance));
        }
    }
}
