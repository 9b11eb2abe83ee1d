//! Observation of elections. Candidates wait like the waiters of a [lock](super::locks), whose holder is the leader.

pub mod etcd_observe;
pub mod observe;
