//! A service instance, and its conversion to and from the stored record.

use std::collections::BTreeMap;

use baton_recipes_core::discovery::{self, Record};
use bytes::Bytes;

use crate::Error;

/// Whether an instance takes new calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// It does.
    #[default]
    Ready,
    /// It finishes the calls that it has, and takes no new ones.
    Draining,
    /// It found out that it can't do its work at the moment.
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

/// One of the programs that offer a service.
///
/// ```
/// use baton_recipes::Instance;
///
/// let instance = Instance::new("10.0.0.7:8080").weight(2).metadata("zone", "a");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Instance {
    /// What tells it from the others: the last part of its key.
    pub id: String,
    /// Where it is called, such as `10.0.0.7:8080`.
    pub address: String,
    /// Its share of the calls, relative to the others.
    pub weight: u32,
    /// Whether it takes new calls.
    pub status: Status,
    /// Whatever else others should know.
    pub metadata: BTreeMap<String, String>,
}

impl<S: AsRef<str>> From<S> for Instance {
    fn from(address: S) -> Self {
        Self::new(address.as_ref())
    }
}

impl Instance {
    /// An instance that is called at this address, which is also its id.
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

    /// Another id than the address.
    #[must_use]
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = id.into();
        self
    }

    /// Its share of the calls: with 2, it gets twice as many as one with 1, which is the default; with 0, none.
    #[must_use]
    pub fn weight(mut self, weight: u32) -> Self {
        self.weight = weight;
        self
    }

    /// The status that it begins with.
    #[must_use]
    pub fn status(mut self, status: Status) -> Self {
        self.status = status;
        self
    }

    /// Something else that others should know.
    #[must_use]
    pub fn metadata(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(name.into(), value.into());
        self
    }

    /// # Errors
    /// [`Error::Invalid`] if nobody could call it.
    pub(super) fn encode(&self) -> Result<Bytes, Error> {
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
        record.as_ref().map(Record::encode).ok_or_else(|| {
            Error::Invalid(
                "an instance needs an address: give it one such as 10.0.0.7:8080".to_owned(),
            )
        })
    }

    /// Returns `None` if the value is not a valid instance.
    pub(super) fn decode(id: &str, value: &[u8]) -> Option<Self> {
        let stored = Record::decode(value)?.into_instance(id.to_owned())?;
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
    fn an_instance_is_read_as_it_was_stored() {
        let instance = Instance::new("10.0.0.7:8080")
            .id("a")
            .weight(3)
            .metadata("zone", "b");
        for status in [Status::Ready, Status::Draining, Status::Failing] {
            let instance = instance.clone().status(status);
            let stored = instance.encode().unwrap();
            assert_eq!(Instance::decode("a", &stored), Some(instance));
        }
    }
}
