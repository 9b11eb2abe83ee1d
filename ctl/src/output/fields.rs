//! `--write-out=fields`: one line per field.

use baton_proto::authpb::permission::Type;
use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use pb::response_op::Response;

use super::simple::alarm_name;
use super::{Reply, put, put_line};
use crate::go;

pub(super) fn write(out: &mut Vec<u8>, reply: &Reply<'_>, hex: bool) {
    Fields { out, hex }.reply(reply);
}

struct Fields<'a> {
    out: &'a mut Vec<u8>,
    hex: bool,
}

impl Fields<'_> {
    fn reply(&mut self, reply: &Reply<'_>) {
        match reply {
            Reply::Done(header, _) => self.header(*header),
            Reply::Get(reply) => self.range(reply),
            Reply::Put(reply) => self.put(reply),
            Reply::Delete(reply) => self.deleted(reply),
            Reply::Txn(reply) => self.txn(reply),
            Reply::Watch(reply) => {
                self.header(reply.header.as_ref());
                for event in &reply.events {
                    self.plain("Type", event.r#type().as_str_name());
                    if let Some(pair) = &event.prev_kv {
                        self.pair("Prev", pair);
                    }
                    if let Some(pair) = &event.kv {
                        self.pair("", pair);
                    }
                }
            }
            Reply::Grant(reply) => {
                self.header(reply.header.as_ref());
                self.lease("ID", reply.id);
                self.plain("TTL", reply.ttl);
            }
            Reply::KeepAlive(reply) => {
                self.header(reply.header.as_ref());
                self.lease("ID", reply.id);
                self.plain("TTL", reply.ttl);
            }
            Reply::TimeToLive(reply, _) => {
                self.header(reply.header.as_ref());
                self.lease("ID", reply.id);
                self.plain("TTL", reply.ttl);
                self.plain("GrantedTTL", reply.granted_ttl);
                for key in &reply.keys {
                    self.quoted("Key", key);
                }
            }
            Reply::Leases(reply) => {
                self.header(reply.header.as_ref());
                for lease in &reply.leases {
                    self.lease("ID", lease.id);
                }
            }
            Reply::MemberAdd(reply, _) => {
                self.header(reply.header.as_ref());
                self.members(&reply.members);
            }
            Reply::MembersChanged(reply, _) | Reply::MemberList(reply) => {
                self.header(reply.header.as_ref());
                self.members(&reply.members);
            }
            Reply::Health(reply) => {
                for health in *reply {
                    self.quoted("Endpoint", &health.endpoint);
                    self.plain("Health", health.error.is_none());
                    self.plain("Took", go::duration(health.took));
                    self.plain("Error", health.error.as_deref().unwrap_or_default());
                    put_line!(self.out);
                }
            }
            Reply::Status(reply) => {
                for (endpoint, status) in *reply {
                    self.status(endpoint, status);
                }
            }
            Reply::HashKv(reply) => {
                for (endpoint, hash) in *reply {
                    self.header(hash.header.as_ref());
                    self.quoted("Endpoint", endpoint);
                    self.plain("Hash", hash.hash);
                    self.plain("HashRevision", hash.hash_revision);
                    put_line!(self.out);
                }
            }
            Reply::Alarm(reply) => {
                self.header(reply.header.as_ref());
                for alarm in &reply.alarms {
                    self.id("MemberID", alarm.member_id);
                    self.plain("AlarmType", alarm_name(alarm));
                    put_line!(self.out);
                }
            }
            Reply::Downgrade(_, reply) => {
                self.header(reply.header.as_ref());
                self.quoted("Version", &reply.version);
            }
            Reply::Role(_, reply) => {
                self.header(reply.header.as_ref());
                for permission in &reply.perm {
                    let kind = Type::try_from(permission.perm_type).unwrap_or_default();
                    // Two spaces, as in etcdctl.
                    put_line!(self.out, "\"PermType\" :  {}", kind.as_str_name());
                    self.quoted("Key", &permission.key);
                    self.quoted("RangeEnd", &permission.range_end);
                }
            }
            Reply::RoleList(reply) => self.names(reply.header.as_ref(), "Roles", &reply.roles),
            Reply::User(_, reply) => self.names(reply.header.as_ref(), "Roles", &reply.roles),
            Reply::UserList(reply) => self.names(reply.header.as_ref(), "Users", &reply.users),
            Reply::AuthStatus(reply) => {
                self.header(reply.header.as_ref());
                self.plain("Enabled", reply.enabled);
                self.plain("AuthRevision", reply.auth_revision);
            }
            Reply::Snapshot(summary) => {
                self.plain("Hash", summary.hash);
                self.plain("Revision", summary.revision);
                self.plain("Keys", summary.keys);
                self.plain("Size", summary.bytes);
                self.plain("Version", &summary.storage_version);
            }
        }
    }

    fn plain(&mut self, name: &str, value: impl std::fmt::Display) {
        put_line!(self.out, "\"{name}\" : {value}");
    }

    fn quoted(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.plain(name, go::quote(value.as_ref()));
    }

    fn id(&mut self, name: &str, id: u64) {
        if self.hex {
            self.plain(name, format_args!("{id:x}"));
        } else {
            self.plain(name, id);
        }
    }

    fn lease(&mut self, name: &str, id: i64) {
        if self.hex {
            self.plain(name, format_args!("{id:016x}"));
        } else {
            self.plain(name, id);
        }
    }

    fn header(&mut self, header: Option<&pb::ResponseHeader>) {
        let header = header.copied().unwrap_or_default();
        self.id("ClusterID", header.cluster_id);
        self.id("MemberID", header.member_id);
        // Responses about cluster membership carry no revision.
        if header.revision > 0 {
            self.plain("Revision", header.revision);
        }
        self.plain("RaftTerm", header.raft_term);
    }

    fn pair(&mut self, prefix: &str, pair: &KeyValue) {
        self.quoted(&format!("{prefix}Key"), &pair.key);
        self.plain(&format!("{prefix}CreateRevision"), pair.create_revision);
        self.plain(&format!("{prefix}ModRevision"), pair.mod_revision);
        self.plain(&format!("{prefix}Version"), pair.version);
        self.quoted(&format!("{prefix}Value"), &pair.value);
        self.lease(&format!("{prefix}Lease"), pair.lease);
    }

    fn range(&mut self, reply: &pb::RangeResponse) {
        self.header(reply.header.as_ref());
        for pair in &reply.kvs {
            self.pair("", pair);
        }
        self.plain("More", reply.more);
        self.plain("Count", reply.count);
    }

    fn put(&mut self, reply: &pb::PutResponse) {
        self.header(reply.header.as_ref());
        if let Some(pair) = &reply.prev_kv {
            self.pair("Prev", pair);
        }
    }

    fn deleted(&mut self, reply: &pb::DeleteRangeResponse) {
        self.header(reply.header.as_ref());
        self.plain("Deleted", reply.deleted);
        for pair in &reply.prev_kvs {
            self.pair("Prev", pair);
        }
    }

    fn txn(&mut self, reply: &pb::TxnResponse) {
        self.header(reply.header.as_ref());
        self.plain("Succeeded", reply.succeeded);
        for response in &reply.responses {
            match &response.response {
                Some(Response::ResponseRange(reply)) => self.range(reply),
                Some(Response::ResponsePut(reply)) => self.put(reply),
                Some(Response::ResponseDeleteRange(reply)) => self.deleted(reply),
                Some(Response::ResponseTxn(reply)) => self.txn(reply),
                None => self.quoted("Unknown", "<nil>"),
            }
        }
    }

    fn members(&mut self, members: &[pb::Member]) {
        for member in members {
            self.id("ID", member.id);
            self.quoted("Name", &member.name);
            for url in &member.peer_ur_ls {
                self.quoted("PeerURL", url);
            }
            for url in &member.client_ur_ls {
                self.quoted("ClientURL", url);
            }
            self.plain("IsLearner", member.is_learner);
            if member.is_observer {
                self.plain("IsObserver", true);
            }
            put_line!(self.out);
        }
    }

    fn status(&mut self, endpoint: &str, status: &pb::StatusResponse) {
        let downgrade = status.downgrade_info.clone().unwrap_or_default();
        self.header(status.header.as_ref());
        self.quoted("Version", &status.version);
        self.quoted("StorageVersion", &status.storage_version);
        if status.level > 0 {
            self.plain("Level", status.level);
        }
        self.plain("DBSize", status.db_size);
        self.plain("DBSizeInUse", status.db_size_in_use);
        self.plain("DBSizeQuota", status.db_size_quota);
        self.plain("Leader", status.leader);
        self.plain("IsLearner", status.is_learner);
        self.plain("RaftIndex", status.raft_index);
        self.plain("RaftTerm", status.raft_term);
        self.plain("RaftAppliedIndex", status.raft_applied_index);
        self.plain("Errors", format_args!("[{}]", status.errors.join(" ")));
        self.quoted("Endpoint", endpoint);
        self.quoted("DowngradeTargetVersion", &downgrade.target_version);
        self.plain("DowngradeEnabled", downgrade.enabled);
        put_line!(self.out);
    }

    fn names(&mut self, header: Option<&pb::ResponseHeader>, title: &str, names: &[String]) {
        self.header(header);
        put!(self.out, "\"{title}\" :");
        for name in names {
            put!(self.out, " {}", go::quote(name.as_bytes()));
        }
        put_line!(self.out);
    }
}
