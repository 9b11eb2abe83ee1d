//! `--write-out=json`: one line, as Go's `encoding/json` serializes the structs of etcd's client. Integers are JSON
//! numbers, bytes are base64, zero fields are omitted, and fields keep their declaration order.

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::{Event, KeyValue};
use pb::response_op::Response;

use super::{Reply, put, put_line};
use crate::go;

pub(super) fn write(out: &mut Vec<u8>, reply: &Reply<'_>, hex: bool) {
    let json = Value(out);
    match reply {
        Reply::Done(header, _) => json.object(|json| header_field(json, *header)),
        Reply::Get(reply) => json.object(|json| range(json, reply)),
        Reply::Put(reply) => json.object(|json| put_response(json, reply)),
        Reply::Delete(reply) => json.object(|json| deleted(json, reply)),
        Reply::Txn(reply) => json.object(|json| txn(json, reply)),
        Reply::Watch(reply) => json.object(|json| watch(json, reply)),
        Reply::Grant(reply) => json.object(|json| {
            header(json, &reply.header.unwrap_or_default());
            json.field("ID").plain(reply.id);
            json.field("TTL").plain(reply.ttl);
            json.field("Error").text(&reply.error);
        }),
        Reply::KeepAlive(reply) => json.object(|json| {
            header(json, &reply.header.unwrap_or_default());
            json.field("ID").plain(reply.id);
            json.field("TTL").plain(reply.ttl);
        }),
        Reply::TimeToLive(reply, _) => json.object(|json| {
            header(json, &reply.header.unwrap_or_default());
            json.field("id").plain(reply.id);
            json.field("ttl").plain(reply.ttl);
            json.field("granted-ttl").plain(reply.granted_ttl);
            if reply.keys.is_empty() {
                json.field("keys").plain("null");
            } else {
                json.field("keys")
                    .array(&reply.keys, |json, key| json.base64(key));
            }
        }),
        Reply::Leases(reply) => json.object(|json| {
            header(json, &reply.header.unwrap_or_default());
            json.field("leases").array(&reply.leases, |json, lease| {
                json.object(|json| json.field("id").plain(lease.id));
            });
        }),
        Reply::MemberAdd(reply, _) => json.object(|json| {
            member_header(json, reply.header.as_ref(), hex);
            if let Some(added) = &reply.member {
                json.field("member").object(|json| member(json, added, hex));
            }
            members(json, &reply.members, hex);
        }),
        Reply::MembersChanged(reply, _) | Reply::MemberList(reply) => json.object(|json| {
            member_header(json, reply.header.as_ref(), hex);
            members(json, &reply.members, hex);
        }),
        Reply::Health(reply) => json.array(reply, |json, health| {
            json.object(|json| {
                json.field("endpoint").text(&health.endpoint);
                json.field("health").plain(health.error.is_none());
                json.field("took").text(&go::duration(health.took));
                json.text("error", health.error.as_deref().unwrap_or_default());
            });
        }),
        Reply::Status(reply) => json.array(reply, |json, (endpoint, reply)| {
            json.object(|json| {
                json.field("Endpoint").text(endpoint);
                json.field("Status").object(|json| status(json, reply));
            });
        }),
        Reply::HashKv(reply) => json.array(reply, |json, (endpoint, reply)| {
            json.object(|json| {
                json.field("Endpoint").text(endpoint);
                json.field("HashKV").object(|json| {
                    header_field(json, reply.header.as_ref());
                    json.number("hash", i128::from(reply.hash));
                    json.number("compact_revision", reply.compact_revision.into());
                    json.number("hash_revision", reply.hash_revision.into());
                });
            });
        }),
        Reply::Alarm(reply) => json.object(|json| {
            header_field(json, reply.header.as_ref());
            json.list("alarms", &reply.alarms, |json, alarm| {
                json.object(|json| {
                    json.number("memberID", alarm.member_id.into());
                    json.number("alarm", alarm.alarm.into());
                });
            });
        }),
        Reply::Downgrade(_, reply) => json.object(|json| {
            header_field(json, reply.header.as_ref());
            json.text("version", &reply.version);
        }),
        Reply::Role(_, reply) => json.object(|json| {
            header_field(json, reply.header.as_ref());
            json.list("perm", &reply.perm, |json, permission| {
                json.object(|json| {
                    json.number("permType", permission.perm_type.into());
                    json.bytes("key", &permission.key);
                    json.bytes("range_end", &permission.range_end);
                });
            });
        }),
        Reply::RoleList(reply) => json.object(|json| {
            header_field(json, reply.header.as_ref());
            json.list("roles", &reply.roles, |json, name| json.text(name));
        }),
        Reply::User(_, reply) => json.object(|json| {
            header_field(json, reply.header.as_ref());
            json.list("roles", &reply.roles, |json, name| json.text(name));
        }),
        Reply::UserList(reply) => json.object(|json| {
            header_field(json, reply.header.as_ref());
            json.list("users", &reply.users, |json, name| json.text(name));
        }),
        Reply::AuthStatus(reply) => json.object(|json| {
            header_field(json, reply.header.as_ref());
            json.flag("enabled", reply.enabled);
            json.number("authRevision", reply.auth_revision.into());
        }),
        Reply::Snapshot(summary) => json.object(|json| {
            json.field("hash").plain(summary.hash);
            json.field("revision").plain(summary.revision);
            json.field("totalKey").plain(summary.keys);
            json.field("totalSize").plain(summary.bytes);
            json.field("version").text(&summary.storage_version);
        }),
    }
    put_line!(out);
}

fn header_field(json: &mut Object<'_>, reply: Option<&pb::ResponseHeader>) {
    if let Some(reply) = reply {
        json.field("header").object(|json| header(json, reply));
    }
}

fn header(json: &mut Object<'_>, header: &pb::ResponseHeader) {
    json.number("cluster_id", header.cluster_id.into());
    json.number("member_id", header.member_id.into());
    json.number("revision", header.revision.into());
    json.number("raft_term", header.raft_term.into());
}

fn pair(json: &mut Object<'_>, pair: &KeyValue) {
    json.bytes("key", &pair.key);
    json.number("create_revision", pair.create_revision.into());
    json.number("mod_revision", pair.mod_revision.into());
    json.number("version", pair.version.into());
    json.bytes("value", &pair.value);
    json.number("lease", pair.lease.into());
}

fn range(json: &mut Object<'_>, reply: &pb::RangeResponse) {
    header_field(json, reply.header.as_ref());
    json.list("kvs", &reply.kvs, |json, kv| {
        json.object(|json| pair(json, kv))
    });
    json.flag("more", reply.more);
    json.number("count", reply.count.into());
}

fn put_response(json: &mut Object<'_>, reply: &pb::PutResponse) {
    header_field(json, reply.header.as_ref());
    if let Some(kv) = &reply.prev_kv {
        json.field("prev_kv").object(|json| pair(json, kv));
    }
}

fn deleted(json: &mut Object<'_>, reply: &pb::DeleteRangeResponse) {
    header_field(json, reply.header.as_ref());
    json.number("deleted", reply.deleted.into());
    json.list("prev_kvs", &reply.prev_kvs, |json, kv| {
        json.object(|json| pair(json, kv));
    });
}

fn txn(json: &mut Object<'_>, reply: &pb::TxnResponse) {
    header_field(json, reply.header.as_ref());
    json.flag("succeeded", reply.succeeded);
    json.list("responses", &reply.responses, |json, response| {
        json.object(|json| {
            json.field("Response")
                .object(|json| match &response.response {
                    Some(Response::ResponseRange(reply)) => {
                        json.field("response_range")
                            .object(|json| range(json, reply));
                    }
                    Some(Response::ResponsePut(reply)) => {
                        json.field("response_put")
                            .object(|json| put_response(json, reply));
                    }
                    Some(Response::ResponseDeleteRange(reply)) => {
                        json.field("response_delete_range")
                            .object(|json| deleted(json, reply));
                    }
                    Some(Response::ResponseTxn(reply)) => {
                        json.field("response_txn").object(|json| txn(json, reply));
                    }
                    None => {}
                });
        });
    });
}

fn watch(json: &mut Object<'_>, reply: &pb::WatchResponse) {
    json.field("Header")
        .object(|json| header(json, &reply.header.unwrap_or_default()));
    json.field("Events").array(&reply.events, |json, reply| {
        json.object(|json| event(json, reply));
    });
    json.field("CompactRevision").plain(reply.compact_revision);
    json.field("Canceled").plain(reply.canceled);
    json.field("Created").plain(reply.created);
}

fn event(json: &mut Object<'_>, event: &Event) {
    json.number("type", event.r#type.into());
    if let Some(kv) = &event.kv {
        json.field("kv").object(|json| pair(json, kv));
    }
    if let Some(kv) = &event.prev_kv {
        json.field("prev_kv").object(|json| pair(json, kv));
    }
}

fn status(json: &mut Object<'_>, status: &pb::StatusResponse) {
    header_field(json, status.header.as_ref());
    json.text("version", &status.version);
    json.number("dbSize", status.db_size.into());
    json.number("leader", status.leader.into());
    json.number("raftIndex", status.raft_index.into());
    json.number("raftTerm", status.raft_term.into());
    json.number("raftAppliedIndex", status.raft_applied_index.into());
    json.list("errors", &status.errors, |json, error| json.text(error));
    json.number("dbSizeInUse", status.db_size_in_use.into());
    json.flag("isLearner", status.is_learner);
    json.text("storageVersion", &status.storage_version);
    json.number("level", status.level.into());
    json.number("dbSizeQuota", status.db_size_quota.into());
    if let Some(downgrade) = &status.downgrade_info {
        json.field("downgradeInfo").object(|json| {
            json.flag("enabled", downgrade.enabled);
            json.text("targetVersion", &downgrade.target_version);
        });
    }
}

/// Writes the header of a membership response. With `--hex`, IDs are hexadecimal strings and are written even if zero.
fn member_header(json: &mut Object<'_>, reply: Option<&pb::ResponseHeader>, hex: bool) {
    if !hex {
        return header_field(json, reply);
    }
    let header = reply.copied().unwrap_or_default();
    json.field("header").object(|json| {
        json.field("cluster_id")
            .text(&format!("{:x}", header.cluster_id));
        json.field("member_id")
            .text(&format!("{:x}", header.member_id));
        json.number("revision", header.revision.into());
        json.number("raft_term", header.raft_term.into());
    });
}

fn members(json: &mut Object<'_>, list: &[pb::Member], hex: bool) {
    json.list("members", list, |json, reply| {
        json.object(|json| member(json, reply, hex));
    });
}

fn member(json: &mut Object<'_>, member: &pb::Member, hex: bool) {
    if hex {
        json.field("ID").text(&format!("{:x}", member.id));
    } else {
        json.number("ID", member.id.into());
    }
    json.text("name", &member.name);
    json.list("peerURLs", &member.peer_ur_ls, |json, url| json.text(url));
    json.list("clientURLs", &member.client_ur_ls, |json, url| {
        json.text(url);
    });
    json.flag("isLearner", member.is_learner);
    json.flag("isObserver", member.is_observer);
}

/// A writer for one JSON value.
pub struct Value<'a>(pub(super) &'a mut Vec<u8>);

/// A writer for the fields of a JSON object.
pub struct Object<'a> {
    out: &'a mut Vec<u8>,
    empty: bool,
}

impl Value<'_> {
    /// Writes a value unquoted: a number, a boolean or `null`.
    pub fn plain(self, value: impl std::fmt::Display) {
        put!(self.0, "{value}");
    }

    /// Writes a string.
    pub fn text(self, text: &str) {
        self.0.push(b'"');
        for c in text.chars() {
            match c {
                '"' => self.0.extend_from_slice(b"\\\""),
                '\\' => self.0.extend_from_slice(b"\\\\"),
                '\n' => self.0.extend_from_slice(b"\\n"),
                '\r' => self.0.extend_from_slice(b"\\r"),
                '\t' => self.0.extend_from_slice(b"\\t"),
                // Like Go, also escape the characters that are unsafe in an HTML script element.
                '\0'..' ' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                    put!(self.0, "\\u{:04x}", u32::from(c));
                }
                c => put!(self.0, "{c}"),
            }
        }
        self.0.push(b'"');
    }

    /// Writes bytes as a base64 string.
    pub fn base64(self, bytes: &[u8]) {
        put!(self.0, "\"{}\"", Base64Display::new(bytes, &STANDARD));
    }

    /// Writes an object with the fields that `write` adds.
    pub fn object(self, write: impl FnOnce(&mut Object<'_>)) {
        self.0.push(b'{');
        write(&mut Object {
            out: self.0,
            empty: true,
        });
        self.0.push(b'}');
    }

    /// Writes an array, calling `write` for each item.
    pub fn array<T>(self, items: &[T], write: impl Fn(Value<'_>, &T)) {
        self.0.push(b'[');
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                self.0.push(b',');
            }
            write(Value(self.0), item);
        }
        self.0.push(b']');
    }
}

impl Object<'_> {
    /// Starts a field that is written even if its value is zero or empty.
    pub fn field(&mut self, name: &str) -> Value<'_> {
        if !self.empty {
            self.out.push(b',');
        }
        self.empty = false;
        Value(self.out).text(name);
        self.out.push(b':');
        Value(self.out)
    }

    /// Writes a number field, unless it is zero.
    pub fn number(&mut self, name: &str, number: i128) {
        if number != 0 {
            self.field(name).plain(number);
        }
    }

    /// Writes a boolean field, unless it is false.
    fn flag(&mut self, name: &str, value: bool) {
        if value {
            self.field(name).plain(true);
        }
    }

    /// Writes a string field, unless it is empty.
    pub fn text(&mut self, name: &str, text: &str) {
        if !text.is_empty() {
            self.field(name).text(text);
        }
    }

    /// Writes a base64 field, unless it is empty.
    pub fn bytes(&mut self, name: &str, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.field(name).base64(bytes);
        }
    }

    /// Writes an array field, unless it is empty.
    pub fn list<T>(&mut self, name: &str, items: &[T], write: impl Fn(Value<'_>, &T)) {
        if !items.is_empty() {
            self.field(name).array(items, write);
        }
    }
}
