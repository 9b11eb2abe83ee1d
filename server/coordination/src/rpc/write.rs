//! The write path of client requests: quota check, validation, backpressure and Raft proposal.

use baton_proto::etcdserverpb as pb;
use baton_proto::log::Caller;
use baton_recipes_core::priority::Priority;
use batond_base::core_thread;
use batond_replication::core::Committed;
use batond_replication::core::admission::{lease_cost, put_cost, txn_cost};
use batond_replication::core::overload::WriteTicket;
use batond_replication::core::proposal::{Converted, Proposal};
use prost::Message;

use super::Context;
use super::error::RpcError;
use super::row::Rpc;
use super::{Limits, field_limits, header, table, validate};

/// A request that changes the state, with the checks that precede its proposal.
pub trait Write: Proposal<Response: Message> + Message + 'static {
    /// Estimated number of bytes that the request may add to the store.
    fn cost(&self) -> u64 {
        0
    }

    /// Decides how early the request is refused when the store is full or the member is overloaded. Administration must keep
    /// working then, and counts as a release.
    fn priority(&self) -> Priority {
        Priority::Release
    }

    /// Validates the request without reading the state.
    fn validate(&self, _: &Limits) -> Result<(), RpcError> {
        Ok(())
    }

    /// Returns the header field of the response.
    fn header(response: &mut Self::Response) -> &mut Option<pb::ResponseHeader>;
}

impl Context {
    /// Admits, validates and proposes a request, and returns its response once it is applied.
    #[expect(
        clippy::manual_async_fn,
        reason = "an async fn reserves space for its arguments twice"
    )]
    pub fn write<W: Write>(
        &self,
        caller: &Caller,
        request: W,
    ) -> impl Future<Output = Result<W::Response, RpcError>> {
        async move {
            let priority = request.priority();
            self.admission.space_for(request.cost(), priority).await?;
            request.validate(&self.limits)?;
            let request = Converted::new(request);
            // etcd's clients would not retry a refusal.
            let is_delayed = || self.core.delays_write(&request.op);
            self.core.wait_while(is_delayed).await;
            let ticket = self.core.admit_op(caller, priority, &request.op).await?;
            let committed = self.core.propose(ticket.by(caller), request).await?;
            let _room = ticket.committed(&self.core);
            let mut response = committed.response;
            *W::header(&mut response) = Some(header::at(&self.core, committed.revision));
            core_thread::leave_if_large(&response).await;
            Ok(response)
        }
    }

    /// Admits and proposes a write that the server has built and validated. `cost` is as in [`Write::cost`].
    pub(crate) async fn write_planned<P: Proposal>(
        &self,
        caller: &Caller,
        request: P,
        priority: Priority,
        cost: u64,
    ) -> Result<Committed<P::Response>, RpcError> {
        self.admission.space_for(cost, priority).await?;
        let request = Converted::new(request);
        let ticket = self.core.admit_op(caller, priority, &request.op).await?;
        let committed = self.core.propose(ticket.by(caller), request).await?;
        ticket.committed(&self.core);
        Ok(committed)
    }

    /// Proposes a release or an administrative change, which is never queued or shed.
    pub async fn write_at_once<P: Proposal>(
        &self,
        caller: &Caller,
        request: P,
    ) -> Result<Committed<P::Response>, RpcError> {
        let ticket = WriteTicket::at_once();
        Ok(self.core.propose(ticket.by(caller), request).await?)
    }

    /// Admits an acquisition that a recipe proposes itself, and that may add `cost` bytes to the store. Keep the ticket until the
    /// write is applied, but not while waiting for another client.
    pub async fn admit_acquisition(
        &self,
        caller: &Caller,
        cost: u64,
    ) -> Result<WriteTicket, RpcError> {
        self.admission.space_for(cost, Priority::Acquire).await?;
        Ok(self.core.admit_acquisition(caller, cost).await?)
    }
}

fn priority_of<R: Rpc>(request: &R::Request) -> Priority {
    (R::ROW.priority)(request).unwrap_or(Priority::Release)
}

macro_rules! header {
    () => {
        fn header(response: &mut Self::Response) -> &mut Option<pb::ResponseHeader> {
            &mut response.header
        }
    };
}

impl Write for pb::PutRequest {
    fn cost(&self) -> u64 {
        put_cost(self)
    }

    fn priority(&self) -> Priority {
        priority_of::<table::kv::Put>(self)
    }

    fn validate(&self, _: &Limits) -> Result<(), RpcError> {
        validate::put(self)
    }

    header!();
}

impl Write for pb::DeleteRangeRequest {
    fn priority(&self) -> Priority {
        priority_of::<table::kv::DeleteRange>(self)
    }

    fn validate(&self, _: &Limits) -> Result<(), RpcError> {
        validate::delete_range(self)
    }

    header!();
}

impl Write for pb::TxnRequest {
    fn cost(&self) -> u64 {
        txn_cost(self)
    }

    fn priority(&self) -> Priority {
        // A transaction without operations only records the outcome of a call that is already admitted.
        match self.success.is_empty() && self.failure.is_empty() {
            true => Priority::Release,
            false => priority_of::<table::kv::Txn>(self),
        }
    }

    fn validate(&self, limits: &Limits) -> Result<(), RpcError> {
        validate::txn(self, limits.max_txn_ops)
    }

    header!();
}

impl Write for pb::LeaseGrantRequest {
    fn cost(&self) -> u64 {
        lease_cost()
    }

    fn priority(&self) -> Priority {
        priority_of::<table::lease::LeaseGrant>(self)
    }

    fn validate(&self, _: &Limits) -> Result<(), RpcError> {
        validate::lease_grant(self)
    }

    header!();
}

impl Write for pb::AuthUserAddRequest {
    fn validate(&self, _: &Limits) -> Result<(), RpcError> {
        Ok(field_limits::key("name", &self.name)?)
    }

    header!();
}

impl Write for pb::AuthRoleAddRequest {
    fn validate(&self, _: &Limits) -> Result<(), RpcError> {
        Ok(field_limits::key("name", &self.name)?)
    }

    header!();
}

impl Write for pb::AuthRoleGrantPermissionRequest {
    fn validate(&self, _: &Limits) -> Result<(), RpcError> {
        if let Some(permission) = &self.perm {
            field_limits::key("perm.key", &permission.key)?;
            field_limits::key("perm.range_end", &permission.range_end)?;
        }
        Ok(())
    }

    header!();
}

macro_rules! without_cost {
    ($($request:ident)*) => {$(
        impl Write for pb::$request {
            header!();
        }
    )*};
}

without_cost! {
    AuthEnableRequest AuthDisableRequest
    AuthUserDeleteRequest AuthUserChangePasswordRequest
    AuthUserGrantRoleRequest AuthUserRevokeRoleRequest
    AuthRoleDeleteRequest AuthRoleRevokePermissionRequest
    CompactionRequest LeaseRevokeRequest
}
