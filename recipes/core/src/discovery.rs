//! Service registration and group membership. Each key is attached to its owner's lease.
//!
//! ```text
//! <service>/<id>     an instance, in the JSON format of etcd's `naming/endpoints`
//! <group>/<member>   any value that the member publishes
//! ```

use std::time::Duration;

pub use baton_proto::v1::Instance;
pub use baton_proto::v1::instance::Status;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Minimum time between two updates to a watcher. It coalesces the changes of a mass restart.
pub const UPDATE_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the prefix of all keys of a service or a group.
pub fn prefix(name: &str) -> String {
    key(name, "")
}

/// Returns the key of an instance or a member.
pub fn key(name: &str, id: &str) -> String {
    format!("{name}/{id}")
}

/// Returns the ID in a [`key`] that starts with `prefix`.
pub fn id(prefix: impl AsRef<[u8]>, key: &[u8]) -> String {
    String::from_utf8_lossy(key.get(prefix.as_ref().len()..).unwrap_or_default()).into_owned()
}

/// The stored value of an instance. `Op`, `Addr` and `Metadata` are etcd's fields, and etcd's clients ignore the others. An
/// instance that is not ready has an empty `Addr`, so that those clients do not call it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Record {
    #[serde(default)]
    op: u8,
    #[serde(default)]
    addr: String,
    #[serde(default)]
    metadata: Value,
    #[serde(default = "default_weight")]
    weight: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unready: Option<Unready>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Unready {
    address: String,
    status: String,
}

fn default_weight() -> u32 {
    1
}

impl Record {
    /// Returns the record of an instance, or `None` if the instance has no address.
    pub fn new(instance: Instance) -> Option<Self> {
        if instance.address.is_empty() {
            return None;
        }
        let status = match instance.status() {
            Status::Ready => None,
            Status::Draining => Some("draining".to_owned()),
            Status::Failing => Some("failing".to_owned()),
        };
        let address = instance.address;
        let (addr, unready) = match status {
            None => (address, None),
            Some(status) => (String::new(), Some(Unready { address, status })),
        };
        Some(Self {
            op: 0,
            addr,
            metadata: match instance.metadata.is_empty() {
                true => Value::Null,
                false => instance.metadata.into_iter().collect(),
            },
            weight: instance.weight.unwrap_or_else(default_weight),
            unready,
        })
    }

    /// Encodes the fields in etcd's order, as the Rust library stores them.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("all map keys are strings")
            .into()
    }

    /// Encodes the fields in alphabetical order, as the server stores them.
    pub fn encode_sorted(&self) -> Bytes {
        serde_json::json!(self).to_string().into()
    }

    /// Decodes a value and rejects fields of the wrong type, as the Rust library does.
    pub fn decode(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok()
    }

    /// Decodes a value and uses defaults for fields of the wrong type, as the server does.
    pub fn decode_lenient(value: &[u8]) -> Option<Self> {
        let json: Value = serde_json::from_slice(value).ok()?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let weight = json["Weight"].as_u64();
        let unready = &json["Unready"];
        Some(Self {
            op: 0,
            addr: text(&json["Addr"]),
            metadata: json["Metadata"].clone(),
            weight: weight.map_or_else(default_weight, |it| it.try_into().unwrap_or(u32::MAX)),
            unready: (!unready.is_null()).then(|| Unready {
                address: text(&unready["Address"]),
                status: text(&unready["Status"]),
            }),
        })
    }

    /// Returns the instance, or `None` if the record has no address.
    pub fn into_instance(self, id: String) -> Option<Instance> {
        let (address, status) = match self.unready {
            None => (self.addr, Status::Ready),
            Some(unready) if unready.status == "draining" => (unready.address, Status::Draining),
            Some(unready) => (unready.address, Status::Failing),
        };
        let metadata = match self.metadata {
            Value::Object(fields) => fields,
            _ => serde_json::Map::new(),
        };
        let metadata = metadata.into_iter().map(|(name, value)| match value {
            Value::String(text) => (name, text),
            other => (name, other.to_string()),
        });
        (!address.is_empty()).then(|| Instance {
            id,
            address,
            weight: Some(self.weight),
            status: status.into(),
            metadata: metadata.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_that_is_not_ready_is_hidden_from_etcds_clients() {
        let instance = Instance {
            address: "a:1".to_owned(),
            status: Status::Draining.into(),
            ..Instance::default()
        };
        let record = Record::new(instance).unwrap();
        let unready = r#""Unready":{"Address":"a:1","Status":"draining"}"#;
        assert_eq!(
            record.encode(),
            format!(r#"{{"Op":0,"Addr":"","Metadata":null,"Weight":1,{unready}}}"#)
        );
        assert_eq!(
            record.encode_sorted(),
            format!(r#"{{"Addr":"","Metadata":null,"Op":0,{unready},"Weight":1}}"#)
        );
    }

    #[test]
    fn both_decoders_accept_etcds_values_and_reject_values_without_an_address() {
        for decode in [Record::decode, Record::decode_lenient] {
            let decode = |value: &str| decode(value.as_bytes())?.into_instance(String::new());
            let instance = decode(r#"{"Op":0,"Addr":"a:1","Metadata":{"n":1,"s":"t"}}"#).unwrap();
            assert_eq!((&*instance.address, instance.weight), ("a:1", Some(1)));
            assert_eq!(
                (&*instance.metadata["n"], &*instance.metadata["s"]),
                ("1", "t")
            );
            for invalid in ["", "a:1", "{}", r#"{"Addr":""}"#, "[]"] {
                assert_eq!(decode(invalid), None, "{invalid}");
            }
        }
    }
}
