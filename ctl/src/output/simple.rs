//! `--write-out=simple`: the default human-readable format, which scripts parse too.

use std::io::IsTerminal;
use std::sync::LazyLock;

use baton_proto::authpb::Permission;
use baton_proto::authpb::permission::Type;
use baton_proto::mvccpb::KeyValue;
use baton_proto::{authpb, etcdserverpb as pb};
use pb::response_op::Response;

use super::{Reply, on_one_line, put, put_line, table};
use crate::go;

pub(super) fn write(out: &mut Vec<u8>, reply: &Reply<'_>, hex: bool, value_only: bool) {
    let pairs = Pairs { hex, value_only };
    match reply {
        Reply::Done(_, text) => put_line!(out, "{}", shown(text)),
        Reply::MembersChanged(_, text) => put_line!(out, "{text}"),
        Reply::Get(reply) => pairs.get(out, reply),
        Reply::Put(reply) => pairs.put(out, reply),
        Reply::Delete(reply) => pairs.deleted(out, reply),
        Reply::Txn(reply) => pairs.txn(out, reply),
        Reply::Watch(reply) => pairs.events(out, reply),
        Reply::Grant(reply) => put_line!(
            out,
            "lease {:016x} granted with TTL({}s)",
            reply.id,
            reply.ttl
        ),
        Reply::KeepAlive(reply) => put_line!(
            out,
            "lease {:016x} keepalived with TTL({})",
            reply.id,
            reply.ttl
        ),
        Reply::TimeToLive(reply, keys) => time_to_live(out, reply, *keys),
        Reply::Leases(reply) => {
            put_line!(out, "found {} leases", reply.leases.len());
            for lease in &reply.leases {
                put_line!(out, "{:016x}", lease.id);
            }
        }
        Reply::MemberAdd(reply, name) => member_add(out, reply, name),
        Reply::MemberList(reply) => rows(out, table::members(reply).1),
        Reply::Health(reply) => {
            // The command reports unhealthy endpoints on standard error.
            for health in reply.iter().filter(|health| health.error.is_none()) {
                let took = go::duration(health.took);
                let endpoint = &health.endpoint;
                put_line!(
                    out,
                    "{endpoint} is healthy: successfully committed proposal: took = {took}"
                );
            }
        }
        Reply::Status(reply) => rows(out, table::status(reply).1),
        Reply::HashKv(reply) => rows(out, table::hash_kv(reply).1),
        Reply::Alarm(reply) => {
            for alarm in &reply.alarms {
                let kind = alarm_name(alarm);
                put_line!(out, "memberID:{} alarm:{kind} ", alarm.member_id);
            }
        }
        Reply::Downgrade(step, reply) => put_line!(
            out,
            "Downgrade {step} success, cluster version {}",
            reply.version
        ),
        Reply::Role(name, reply) => role(out, name, reply),
        Reply::RoleList(reply) => rows(out, reply.roles.iter().map(|name| vec![name.clone()])),
        Reply::User(name, reply) => {
            put_line!(out, "User: {}", shown(name));
            put!(out, "Roles:");
            for role in &reply.roles {
                put!(out, " {}", shown(role));
            }
            put_line!(out);
        }
        Reply::UserList(reply) => rows(out, reply.users.iter().map(|name| vec![name.clone()])),
        Reply::AuthStatus(reply) => {
            put_line!(out, "Authentication Status: {}", reply.enabled);
            put_line!(out, "AuthRevision: {}", reply.auth_revision);
        }
        Reply::Snapshot(summary) => rows(out, table::snapshot(summary).1),
    }
}

/// Returns the name of an alarm's type, or its number if the type is unknown.
pub(super) fn alarm_name(alarm: &pb::AlarmMember) -> String {
    match pb::AlarmType::try_from(alarm.alarm) {
        Ok(kind) => kind.as_str_name().to_owned(),
        Err(_) => alarm.alarm.to_string(),
    }
}

/// Keeps text on one line on a terminal. A pipe gets the exact text, as from etcdctl.
pub fn shown(text: &str) -> String {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| std::io::stdout().is_terminal());
    match *IS_TERMINAL {
        true => on_one_line(text),
        false => text.to_owned(),
    }
}

fn rows(out: &mut Vec<u8>, rows: impl IntoIterator<Item = Vec<String>>) {
    for row in rows {
        put_line!(out, "{}", shown(&row.join(", ")));
    }
}

struct Pairs {
    hex: bool,
    value_only: bool,
}

impl Pairs {
    fn pair(&self, out: &mut Vec<u8>, pair: &KeyValue) {
        if !self.value_only {
            self.bytes(out, &pair.key);
        }
        self.bytes(out, &pair.value);
    }

    fn bytes(&self, out: &mut Vec<u8>, bytes: &[u8]) {
        if self.hex {
            for byte in bytes {
                put!(out, "\\x{byte:02x}");
            }
        } else {
            out.extend_from_slice(bytes);
        }
        put_line!(out);
    }

    fn get(&self, out: &mut Vec<u8>, reply: &pb::RangeResponse) {
        for pair in &reply.kvs {
            self.pair(out, pair);
        }
    }

    fn put(&self, out: &mut Vec<u8>, reply: &pb::PutResponse) {
        put_line!(out, "OK");
        if let Some(pair) = &reply.prev_kv {
            self.pair(out, pair);
        }
    }

    fn deleted(&self, out: &mut Vec<u8>, reply: &pb::DeleteRangeResponse) {
        put_line!(out, "{}", reply.deleted);
        for pair in &reply.prev_kvs {
            self.pair(out, pair);
        }
    }

    fn txn(&self, out: &mut Vec<u8>, reply: &pb::TxnResponse) {
        let word = if reply.succeeded {
            "SUCCESS"
        } else {
            "FAILURE"
        };
        put_line!(out, "{word}");
        for response in &reply.responses {
            put_line!(out);
            match &response.response {
                Some(Response::ResponseRange(reply)) => self.get(out, reply),
                Some(Response::ResponsePut(reply)) => self.put(out, reply),
                Some(Response::ResponseDeleteRange(reply)) => self.deleted(out, reply),
                Some(Response::ResponseTxn(reply)) => self.txn(out, reply),
                None => put_line!(
                    out,
                    "unknown response type: this version of batonctl cannot print it"
                ),
            }
        }
    }

    fn events(&self, out: &mut Vec<u8>, reply: &pb::WatchResponse) {
        for event in &reply.events {
            put_line!(out, "{}", event.r#type().as_str_name());
            if let Some(pair) = &event.prev_kv {
                self.pair(out, pair);
            }
            if let Some(pair) = &event.kv {
                self.pair(out, pair);
            }
        }
    }
}

fn time_to_live(out: &mut Vec<u8>, reply: &pb::LeaseTimeToLiveResponse, keys: bool) {
    let id = reply.id;
    if reply.granted_ttl == 0 && reply.ttl == -1 {
        put_line!(out, "lease {id:016x} already expired");
        return;
    }
    let (granted, left) = (reply.granted_ttl, reply.ttl);
    put!(
        out,
        "lease {id:016x} granted with TTL({granted}s), remaining({left}s)"
    );
    if keys {
        put!(out, ", attached keys([");
        out.extend_from_slice(&reply.keys.join(&b' '));
        put!(out, "])");
    }
    put_line!(out);
}

fn member_add(out: &mut Vec<u8>, reply: &pb::MemberAddResponse, name: &str) {
    let added = reply.member.clone().unwrap_or_default();
    let cluster = reply.header.unwrap_or_default().cluster_id;
    let role = match (added.is_observer, added.is_learner) {
        (true, _) => " as observer",
        (_, true) => " as learner",
        _ => "",
    };
    put_line!(
        out,
        "Member {:16x} added{role} to cluster {cluster:16x}",
        added.id
    );
    let members: Vec<String> = reply
        .members
        .iter()
        .flat_map(|member| {
            let name = if member.id == added.id {
                name
            } else {
                &member.name
            };
            member
                .peer_ur_ls
                .iter()
                .map(move |url| format!("{name}={url}"))
        })
        .collect();
    let quoted = |text: &str| go::quote(text.as_bytes());
    put_line!(out);
    put_line!(out, "ETCD_NAME={}", quoted(name));
    put_line!(out, "ETCD_INITIAL_CLUSTER={}", quoted(&members.join(",")));
    put_line!(
        out,
        "ETCD_INITIAL_ADVERTISE_PEER_URLS={}",
        quoted(&added.peer_ur_ls.join(","))
    );
    put_line!(out, "ETCD_INITIAL_CLUSTER_STATE=\"existing\"");
}

fn role(out: &mut Vec<u8>, name: &str, reply: &pb::AuthRoleGetResponse) {
    put_line!(out, "Role {}", shown(name));
    // The root role has all permissions implicitly.
    let all = [authpb::Permission {
        perm_type: Type::Readwrite.into(),
        key: bytes::Bytes::new(),
        range_end: bytes::Bytes::from_static(b"\0"),
    }];
    let permissions = if name == "root" && reply.perm.is_empty() {
        &all[..]
    } else {
        &reply.perm
    };
    for (title, kind) in [("KV Read:", Type::Read), ("KV Write:", Type::Write)] {
        put_line!(out, "{title}");
        for permission in permissions {
            if permission.perm_type() == kind || permission.perm_type() == Type::Readwrite {
                range(out, permission);
            }
        }
    }
}

fn range(out: &mut Vec<u8>, permission: &Permission) {
    let (key, end) = (&permission.key, &permission.range_end);
    out.push(b'\t');
    if end.is_empty() {
        out.extend_from_slice(key);
        put_line!(out);
        return;
    }
    out.push(b'[');
    out.extend_from_slice(key);
    out.extend_from_slice(b", ");
    if end.as_ref() == b"\0" {
        out.extend_from_slice(b"<open ended>");
    } else {
        out.extend_from_slice(end);
        out.push(b')');
    }
    if !key.is_empty() && baton_client::prefix_end(key) == *end {
        out.extend_from_slice(b" (prefix ");
        out.extend_from_slice(key);
        out.push(b')');
    }
    put_line!(out);
}
