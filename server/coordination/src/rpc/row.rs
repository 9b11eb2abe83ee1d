//! The properties that a row of the [table of RPCs](super::table) can have.

use baton_recipes_core::priority::Priority;

use super::field_limits::Checked;

/// An RPC, as a type, so that a handler finds its row at compile time.
pub trait Rpc {
    /// The request type that the functions in the row inspect.
    type Request;
    /// The method's name, without its service.
    const NAME: &str;
    /// The RPC's row in the table of RPCs.
    const ROW: Row<Self::Request>;
}

/// The permission that an RPC requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// None: clients use these RPCs to log in.
    Anonymous,
    /// Any authenticated user.
    Authenticated,
    /// Permissions on the affected keys, checked where those are known: on apply, or on read.
    KeyPermissions,
    /// The root role, or read and write permission on exactly the key of the [last backup](baton_snapshot::LastBackup).
    Backup,
    /// The root role. The RPC is audited unless it is [`read_only`](Row::read_only).
    Root,
}

/// The calls of an RPC that leave an [audit record](batond_base::telemetry::audit).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audit {
    /// No calls. The default unless the requirement is `Root` or `Backup`.
    Never,
    /// Every call, whatever its outcome.
    Always,
    /// Logins whose credentials are rejected.
    FailedLogins,
    /// Calls that raise or clear an alarm.
    AlarmChanges,
    /// Calls by a user to whom the session is not bound.
    ForeignSessions,
    /// Calls for a lease that is bound to another user, or on a connection that [holds no lease](Row::holds_lease).
    ForeignLeases,
}

/// How a member that is out of service treats an RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutOfService {
    /// Refused, so that the client fails over. This is the default.
    Refused,
    /// Served for as long as the member still serves renewals.
    Renewal,
    /// Still served, for operators.
    Served,
}

/// How a retry with the same request ID is kept from taking effect twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deduplication {
    /// The request ID is ignored.
    None,
    /// The request is proposed as it is, and the state machine recognizes the retry.
    OnApply,
    /// The handler deduplicates its writes, and builds the response of a retry.
    InHandler,
    /// A retry gets the remembered response, and the handler does not run.
    Replay,
}

/// The properties of an RPC that apply before its request is decoded.
#[derive(Clone, Copy, Debug)]
pub struct Method {
    /// The permission that the caller needs.
    pub requirement: Requirement,
    /// The calls that leave an audit record.
    pub audit: Audit,
    /// Whether a call marks its connection as holding leases, so revocations on it are routine.
    pub holds_lease: bool,
    /// The treatment of a call while this member is out of service.
    pub out_of_service: OutOfService,
    /// Whether the expired auth token of a live session is accepted.
    pub accepts_expired_token: bool,
    /// Whether a gRPC call with a rejected token runs as anonymous, and its handler reports that.
    pub reports_rejected_token: bool,
    /// Whether a call is normally fast enough to run on the core thread.
    pub is_brief: bool,
    /// Whether a busy client should send its calls to the leader.
    pub is_short: bool,
    /// Whether a call keeps running while a heavy entry holds the state lock.
    pub is_urgent: bool,
    /// Whether a call waits for as long as the client asks, and so is never logged as slow.
    pub is_long_poll: bool,
    /// Whether the RPC may be called in an HTTP batch.
    pub is_batchable: bool,
    /// Whether a call may keep or end a hold, and so is served even over the connection limit.
    pub is_essential: bool,
}

/// The properties of an RPC whose request is a `T`.
pub struct Row<T> {
    /// The properties that apply before the request is decoded.
    pub method: Method,
    /// Whether a call is served whatever the member's role and the call's metadata.
    pub skips_admission: bool,
    /// Whether a call needs a member with a leader, even if the client did not ask for one.
    pub requires_leader: bool,
    /// The handling of a retry with the same request ID.
    pub deduplication: Deduplication,
    /// Returns the bytes that a retry must repeat. If `None`, they are the encoded request.
    pub fingerprint: Option<fn(&T) -> Vec<u8>>,
    /// Returns a request's priority for load shedding and rate limits, if it has one of its own.
    pub priority: fn(&T) -> Option<Priority>,
    /// Returns whether a learner may serve the request.
    pub is_served_by_learner: fn(&T) -> bool,
    /// Checks a request's field limits on admission.
    pub check_limits: fn(&T) -> Checked,
    /// Returns the session in which a request acts, so that another user's session is refused.
    pub session: Option<fn(&T) -> i64>,
    is_exempt: fn(&T) -> bool,
}

impl<T> Row<T> {
    /// Returns a row without any of the properties below.
    pub(super) const fn new(requirement: Requirement) -> Self {
        Self {
            method: Method {
                requirement,
                audit: match requirement {
                    Requirement::Root | Requirement::Backup => Audit::Always,
                    _ => Audit::Never,
                },
                holds_lease: false,
                out_of_service: OutOfService::Refused,
                accepts_expired_token: false,
                reports_rejected_token: false,
                is_brief: false,
                is_short: false,
                is_urgent: false,
                is_long_poll: false,
                is_batchable: false,
                is_essential: false,
            },
            skips_admission: false,
            requires_leader: false,
            deduplication: Deduplication::None,
            fingerprint: None,
            priority: |_| None,
            is_served_by_learner: |_| false,
            check_limits: |_| Ok(()),
            session: None,
            is_exempt: |_| false,
        }
    }

    /// Whether a request counts against its user's rate limit. Refusing a renewal could cost a holder its lock, and refusing a
    /// release would keep the lock from others.
    pub(super) fn is_rate_limited(&self, request: &T) -> bool {
        (self.priority)(request).is_none_or(|priority| priority > Priority::Release)
            && !(self.is_exempt)(request)
    }

    /// An administrative action that does not require the root role. Every call leaves an audit record.
    pub(super) const fn audited(self) -> Self {
        self.audits(Audit::Always)
    }

    /// Like [`audited`](Self::audited), for some calls.
    pub(super) const fn audits(mut self, calls: Audit) -> Self {
        self.method.audit = calls;
        self
    }

    /// Requires the root role but changes nothing, so it leaves no audit record.
    pub(super) const fn read_only(self) -> Self {
        self.audits(Audit::Never)
    }

    /// Shows that the client has leases of its own, so revocations on its connection are routine.
    pub(super) const fn holds_lease(mut self) -> Self {
        self.method.holds_lease = true;
        self
    }

    /// Classifies each request, for load shedding and rate limits. A call without a priority is a read or administration, or its
    /// priority follows from the transactions that it proposes.
    pub(super) const fn priority(mut self, of: fn(&T) -> Option<Priority>) -> Self {
        self.priority = of;
        self
    }

    /// May keep or end a hold, so it is served even on a connection for which the member has no room.
    pub(super) const fn essential(mut self) -> Self {
        self.method.is_essential = true;
        self
    }

    /// Every request has [`Priority::Renewal`].
    pub(super) const fn renewal(self) -> Self {
        self.essential().priority(|_| Some(Priority::Renewal))
    }

    /// Every request has [`Priority::Release`].
    pub(super) const fn release(self) -> Self {
        self.essential().priority(|_| Some(Priority::Release))
    }

    /// Every request has [`Priority::Acquire`].
    pub(super) const fn acquisition(self) -> Self {
        self.priority(|_| Some(Priority::Acquire))
    }

    /// Exempt from the rate limit, although it neither renews nor releases.
    pub(super) const fn not_rate_limited(self) -> Self {
        self.not_rate_limited_if(|_| true)
    }

    /// Like [`not_rate_limited`](Self::not_rate_limited), for some requests.
    pub(super) const fn not_rate_limited_if(mut self, is_exempt: fn(&T) -> bool) -> Self {
        self.is_exempt = is_exempt;
        self
    }

    /// Normally fast enough to run on the core thread. If a call turns out to be expensive, its handler
    /// [leaves](batond_base::core_thread::leave) that thread.
    pub(super) const fn brief(mut self) -> Self {
        self.method.is_brief = true;
        self
    }

    /// A [`brief`](Self::brief) call of `baton.v1` that needs the leader and waits for no other
    /// client. A follower names the leader to a connection that makes many of them.
    pub(super) const fn short(mut self) -> Self {
        self.method.is_short = true;
        self.brief()
    }

    /// Keeps running while a heavy entry holds the state lock. The handler must read the state only in
    /// [`pausable`](batond_base::core_thread::pausable) futures.
    pub(super) const fn urgent(mut self) -> Self {
        self.method.is_urgent = true;
        self
    }

    /// May be called in an HTTP batch, whose response waits for all of its calls. The RPC is [`short`](Self::short),
    /// and must have a small response that needs no receipt.
    pub(super) const fn batchable(mut self) -> Self {
        self.method.is_batchable = true;
        self.short()
    }

    /// Waits for as long as the client asks, so a slow call says nothing about the member and is not logged.
    pub(super) const fn long_poll(mut self) -> Self {
        self.method.is_long_poll = true;
        self
    }

    /// Accepts the expired token of a live session, because it keeps or ends what the session already holds.
    pub(super) const fn accepts_expired_token(mut self) -> Self {
        self.method.accepts_expired_token = true;
        self
    }

    /// Reports a rejected token in a response instead of the gRPC status, because etcd does. The
    /// call reaches the handler without a user, so this needs [`Requirement::KeyPermissions`].
    pub(super) const fn reports_rejected_token(mut self) -> Self {
        assert!(matches!(
            self.method.requirement,
            Requirement::KeyPermissions
        ));
        self.method.reports_rejected_token = true;
        self
    }

    /// A member that is out of service still serves it, for operators.
    pub(super) const fn served_out_of_service(mut self) -> Self {
        self.method.out_of_service = OutOfService::Served;
        self
    }

    /// See [`OutOfService::Renewal`].
    pub(super) const fn renews_out_of_service(mut self) -> Self {
        self.method.out_of_service = OutOfService::Renewal;
        self
    }

    /// Learners serve it too.
    pub(super) const fn served_by_learner(self) -> Self {
        self.served_by_learner_if(|_| true)
    }

    /// Like [`served_by_learner`](Self::served_by_learner), for some requests.
    pub(super) const fn served_by_learner_if(mut self, is_served: fn(&T) -> bool) -> Self {
        self.is_served_by_learner = is_served;
        self
    }

    /// Served whatever the member's role and the call's metadata.
    pub(super) const fn skips_admission(mut self) -> Self {
        self.skips_admission = true;
        self
    }

    /// See [`Deduplication::OnApply`].
    pub(super) const fn deduplicated_on_apply(mut self) -> Self {
        self.deduplication = Deduplication::OnApply;
        self
    }

    /// See [`Deduplication::InHandler`]. Only for `baton.v1`.
    pub(super) const fn deduplicated(mut self) -> Self {
        self.deduplication = Deduplication::InHandler;
        self
    }

    /// See [`Deduplication::Replay`]. Only for `baton.v1`.
    pub(super) const fn replayed(mut self) -> Self {
        self.deduplication = Deduplication::Replay;
        self
    }

    /// Replaces the encoded request as the bytes that a retry must repeat. Only for `baton.v1`.
    pub(super) const fn fingerprint(mut self, of: fn(&T) -> Vec<u8>) -> Self {
        self.fingerprint = Some(of);
        self
    }

    /// Checks the [field limits](super::field_limits) on admission. Only for `baton.v1`.
    pub(super) const fn limits(mut self, check: fn(&T) -> Checked) -> Self {
        self.check_limits = check;
        self
    }

    /// Acts in the session that the request names, so another user's session is refused. Only for `baton.v1`.
    pub(super) const fn in_session(mut self, of: fn(&T) -> i64) -> Self {
        self.session = Some(of);
        self
    }

    /// Behaves as if every client had asked for a member with a leader. Only for `baton.v1`.
    pub(super) const fn requires_leader(mut self) -> Self {
        self.requires_leader = true;
        self
    }
}
