//! Service registration and group membership. Each key is attached to its owner's lease.
//!
//! ```text
//! <service>/<id>     an instance, in the JSON format of etcd's `naming/endpoints`
//! <group>/<member>   any value that the member publishes
//! ```
//!
//! Names may be nested, so a key with a further `/` belongs to another service or group. A `/` in an ID is stored as `%2F`.

use std::net::IpAddr;
use std::time::Duration;

pub use baton_proto::v1::Instance;
pub use baton_proto::v1::instance::Status;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Minimum time between two updates to a watcher. It coalesces the changes of a mass restart.
pub const UPDATE_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of keys under a service or a group that can be watched. Each watcher keeps a copy of them in memory.
pub const WATCH_KEYS_MAX: usize = 100_000;

/// Returns the prefix of all keys of a service or a group.
pub fn prefix(name: &str) -> String {
    key(name, "")
}

/// Returns the key whose last part is `segment`, such as a member's name.
pub fn key(name: &str, segment: &str) -> String {
    format!("{name}/{segment}")
}

/// Returns the key of the instance with this ID, which may be any text.
///
/// `/` becomes `%2F`, `%2F` becomes `%252F`, and so on. Every other `%` stays, so that an ID such as `[fe80::1%eth0]:80` has the
/// key that etcd's clients give it.
pub fn instance_key(service: &str, id: &str) -> String {
    let mut key = prefix(service);
    for (at, character) in id.char_indices() {
        match character {
            '/' => key.push_str("%2F"),
            '%' if is_escaped_slash(&id[at + 1..]) => key.push_str("%25"),
            other => key.push(other),
        }
    }
    key
}

/// Whether the text after a `%` is a slash that has been percent-encoded one or more times.
fn is_escaped_slash(text: &str) -> bool {
    text.trim_start_matches("25").starts_with("2F")
}

/// Reverses the escaping of [`instance_key`].
fn unescape(segment: &str) -> String {
    let mut parts = segment.split('%');
    let mut id = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (first, rest) = match is_escaped_slash(part) {
            true if part.starts_with("2F") => ('/', &part[2..]),
            true => ('%', &part[2..]),
            false => ('%', part),
        };
        id.push(first);
        id.push_str(rest);
    }
    id
}

fn after(prefix: &[u8], key: &[u8]) -> String {
    String::from_utf8_lossy(key.get(prefix.len()..).unwrap_or_default()).into_owned()
}

/// Returns the part of `key` after `prefix`, such as a member's name, or `None` if the key belongs to a nested name.
pub fn segment(prefix: impl AsRef<[u8]>, key: &[u8]) -> Option<String> {
    Some(after(prefix.as_ref(), key)).filter(|segment| !segment.contains('/'))
}

/// Returns why no client can connect to `address`, if that is evident from the text.
pub fn undialable(address: &str) -> Option<&'static str> {
    let authority = address.split_once("://").map_or(address, |(_, rest)| rest);
    let authority = authority.split('/').next().unwrap_or_default();
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if authority.parse::<IpAddr>().is_err() && !port.ends_with(']') => {
            (host, port.parse::<u64>().ok())
        }
        _ => (authority, None),
    };
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    if host == "*" || ip.is_ok_and(|ip| ip.to_canonical().is_unspecified()) {
        Some("its host is the wildcard address, which is only valid for listening")
    } else if host.is_empty() && port.is_some() {
        Some("it has no host")
    } else if port.is_some_and(|port| !(1..=65535).contains(&port)) {
        Some("its port is not between 1 and 65535")
    } else {
        None
    }
}

/// The stored value of an instance. `Op`, `Addr` and `Metadata` are etcd's fields, and etcd's clients ignore the others. An
/// instance that is not ready has an empty `Addr`, so that those clients do not call it.
#[derive(Clone, Debug, Serialize, Deserialize)]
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

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Unready {
    address: String,
    status: String,
    /// The status after the drain. Present only if a client other than the owner drained the instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resume: Option<String>,
}

const DRAINING: &str = "draining";
const FAILING: &str = "failing";

fn default_weight() -> u32 {
    1
}

impl Record {
    /// Returns the record of an instance, or `None` if the instance has no address.
    pub fn new(instance: Instance) -> Option<Self> {
        if instance.address.is_empty() {
            return None;
        }
        let status = instance.status();
        let mut record = Self {
            op: 0,
            weight: instance.weight.unwrap_or_else(default_weight),
            addr: instance.address,
            metadata: match instance.metadata.is_empty() {
                true => Value::Null,
                false => instance.metadata.into_iter().collect(),
            },
            unready: None,
        };
        record.set_status(status);
        Some(record)
    }

    /// Returns the address, whatever the status.
    pub fn address(&self) -> &str {
        self.unready.as_ref().map_or(&self.addr, |it| &it.address)
    }

    /// Returns the status.
    pub fn status(&self) -> Status {
        match &self.unready {
            None => Status::Ready,
            Some(unready) if unready.status == DRAINING => Status::Draining,
            Some(_) => Status::Failing,
        }
    }

    /// Sets the status, which ends a [drain](Self::drain).
    pub fn set_status(&mut self, status: Status) {
        let address = self.address().to_owned();
        let status = match status {
            Status::Ready => None,
            Status::Draining => Some(DRAINING.to_owned()),
            Status::Failing => Some(FAILING.to_owned()),
        };
        (self.addr, self.unready) = match status {
            None => (address, None),
            Some(status) => {
                let unready = Unready {
                    address,
                    status,
                    resume: None,
                };
                (String::new(), Some(unready))
            }
        };
    }

    /// Drains the instance on behalf of an operator. Unlike a status that the owner sets, the drain carries over to a registration
    /// that replaces this one.
    pub fn drain(&mut self) {
        if self.is_drained() {
            return;
        }
        let resume = match self.status() {
            Status::Failing => FAILING,
            Status::Ready | Status::Draining => "ready",
        };
        self.set_status(Status::Draining);
        if let Some(unready) = &mut self.unready {
            unready.resume = Some(resume.to_owned());
        }
    }

    /// Makes the instance ready, unless it is [drained](Self::drain) and its owner reports it as failing.
    pub fn undrain(&mut self) {
        let resume = self.unready.as_ref().and_then(|it| it.resume.as_deref());
        self.set_status(match resume {
            Some(FAILING) => Status::Failing,
            _ => Status::Ready,
        });
    }

    /// Whether an operator has [drained](Self::drain) the instance.
    pub fn is_drained(&self) -> bool {
        self.unready.as_ref().is_some_and(|it| it.resume.is_some())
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
                resume: unready["Resume"].as_str().map(str::to_owned),
            }),
        })
    }

    /// Returns the instance that is stored at `key`, or `None` if the record has no address or belongs to a service that is nested
    /// under `prefix`.
    pub fn into_instance(self, prefix: impl AsRef<[u8]>, key: &[u8]) -> Option<Instance> {
        let (address, status) = (self.address().to_owned(), self.status());
        let id = match after(prefix.as_ref(), key) {
            // etcd's clients append the address to the prefix without escaping it.
            rest if rest.contains('/') => (rest == address).then_some(rest)?,
            segment => unescape(&segment),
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
    fn every_id_has_its_own_key_in_its_own_service() {
        for (id, segment) in [
            ("[fe80::1%25]:80", "[fe80::1%25]:80"),
            ("http://é/", "http:%2F%2Fé%2F"),
            ("a%2Fb", "a%252Fb"),
            ("%252F%/%25/", "%25252F%%2F%25%2F"),
        ] {
            assert_eq!(instance_key("s", id), key("s", segment));
            assert_eq!(unescape(segment), id);
        }
    }

    #[test]
    fn only_addresses_that_cannot_be_dialed_are_reported() {
        let bad =
            "0.0.0.0 0.0.0.0:80 :: [::] [::]:80 :::80 :80 *:80 http://0.0.0.0:80/a h:0 h:65536";
        for address in bad.split(' ') {
            assert!(undialable(address).is_some(), "{address}");
        }
        for address in
            "10.0.0.0:80 h ::1 fe80::0 [::1] [::1]:80 unix:///a /a:0 http://h/".split(' ')
        {
            assert_eq!(undialable(address), None, "{address}");
        }
    }

    #[test]
    fn both_decoders_accept_etcds_values_and_reject_values_without_an_address() {
        for decode in [Record::decode, Record::decode_lenient] {
            let decode = |value: &str| decode(value.as_bytes())?.into_instance("s/", b"s/a");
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
