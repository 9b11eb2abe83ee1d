//! Rejects fenced writes that would modify the lock's own wait queue.

use baton_client::{Txn, pb, prefix_end};
use pb::request_op::Request;

use crate::{Error, Name, SessionId};

impl Name {
    /// Checks that a holder's transaction does not modify the wait queue of this name. Any key put under `name/` acts as a waiter
    /// and blocks all later waiters, and a deletion there evicts other sessions. The session may only put its own key with its
    /// lease, or delete that key.
    ///
    /// [`Grant::put`](crate::Grant::put) and [`Grant::txn`](crate::Grant::txn) run this check automatically.
    ///
    /// # Errors
    /// [`Error::Invalid`] with the offending key and a remedy.
    pub fn check_writes(&self, session: SessionId, txn: &Txn) -> Result<(), Error> {
        self.check_writes_for_key(&self.waiter(session), session, txn)
    }

    /// Like [`check_writes`](Self::check_writes), for a holder whose key is `own`.
    pub(crate) fn check_writes_for_key(
        &self,
        own: &str,
        session: SessionId,
        txn: &Txn,
    ) -> Result<(), Error> {
        self.check_ops(own, session, &txn.request)
    }

    fn check_ops(&self, own: &str, session: SessionId, txn: &pb::TxnRequest) -> Result<(), Error> {
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(Request::RequestPut(put)) => self.check_put(own, session, put)?,
                Some(Request::RequestDeleteRange(delete)) => self.check_delete(own, delete)?,
                Some(Request::RequestTxn(txn)) => self.check_ops(own, session, txn)?,
                Some(Request::RequestRange(_)) | None => {}
            }
        }
        Ok(())
    }

    fn check_put(&self, own: &str, session: SessionId, put: &pb::PutRequest) -> Result<(), Error> {
        let prefix = self.prefix();
        if !put.key.starts_with(prefix.as_bytes()) {
            return Ok(());
        }
        let key = String::from_utf8_lossy(&put.key);
        if key != own {
            return Err(Error::Invalid(format!(
                "cannot put {key:?}: every key under {prefix:?} is part of the wait queue of {:?}, so this key would block the \
                 lock until it is deleted. Use a key outside {prefix:?}, or give the lock a separate name, such as {:?}",
                self.as_str(),
                format!("locks/{self}")
            )));
        }
        if put.ignore_lease || put.lease == session.lease() {
            return Ok(());
        }
        Err(Error::Invalid(format!(
            "cannot put {key:?} without its lease: the key holds {:?} and would outlive the session. Put it with lease {session}",
            self.as_str()
        )))
    }

    fn check_delete(&self, own: &str, delete: &pb::DeleteRangeRequest) -> Result<(), Error> {
        let prefix = self.prefix();
        let (key, end) = (&delete.key, &delete.range_end);
        let overlaps_queue = match &end[..] {
            b"" => key.starts_with(prefix.as_bytes()) && key != own,
            b"\0" => *key < prefix_end(&prefix),
            end => *key < prefix_end(&prefix) && end > prefix.as_bytes(),
        };
        if !overlaps_queue {
            return Ok(());
        }
        Err(Error::Invalid(format!(
            "cannot delete {}: every key under {prefix:?} is part of the wait queue of {:?}. Delete only keys outside this \
             prefix; to remove a holder or waiter, force its release",
            if end.is_empty() {
                format!("{:?}", String::from_utf8_lossy(key))
            } else {
                format!("the range starting at {:?}", String::from_utf8_lossy(key))
            },
            self.as_str()
        )))
    }
}

#[cfg(test)]
mod tests {
    use baton_client::{Compare, Delete, Get, Op, Put};

    use super::*;

    /// Returns the error, if any, for an operation of session `1f` while it holds the lock `orders/42`.
    fn error(op: impl Into<Op>) -> Option<String> {
        let name = Name::from("orders/42");
        let checked = name.check_writes(SessionId::from_lease(0x1f), &Txn::new().then(op));
        checked.err().map(|error| error.to_string())
    }

    #[test]
    fn a_put_into_the_wait_queue_is_rejected_with_a_remedy() {
        let error = error(Put::new("orders/42/state", "paid")).unwrap();
        assert!(error.contains("\"orders/42/state\""), "{error}");
        assert!(
            error.contains("Use a key outside \"orders/42/\""),
            "{error}"
        );
    }

    #[test]
    fn a_put_is_found_wherever_it_is_in_a_transaction() {
        let put = Put::new("orders/42/state", "paid");
        let inner = Txn::new().when(Compare::absent("a")).or_else(put);
        assert!(error(Txn::new().then(Get::key("a")).then(inner)).is_some());
    }

    #[test]
    fn keys_outside_the_wait_queue_may_be_written_and_deleted() {
        assert_eq!(error(Put::new("orders/42", "paid")), None);
        assert_eq!(error(Put::new("orders/421/state", "paid")), None);
        assert_eq!(error(Delete::key("orders/42")), None);
        assert_eq!(error(Delete::range("orders/4", "orders/42/")), None);
        assert_eq!(error(Delete::range("orders/420", "\0")), None);
        assert_eq!(error(Get::prefix("orders/42/")), None);
    }

    #[test]
    fn a_deletion_that_overlaps_the_wait_queue_is_rejected() {
        for delete in [
            Delete::key("orders/42/2a"),
            Delete::prefix("orders/"),
            Delete::range("orders/42/3", "orders/42/4"),
            Delete::range("a", "\0"),
        ] {
            let error = error(delete).unwrap();
            assert!(error.contains("is part of the wait queue"), "{error}");
        }
    }

    #[test]
    fn the_holders_own_key_may_be_changed_with_its_lease_and_deleted() {
        let own = || Put::new("orders/42/1f", "busy");
        assert_eq!(error(own().lease(0x1f)), None);
        assert_eq!(error(Delete::key("orders/42/1f")), None);
        assert!(error(own()).unwrap().contains("without its lease"));
    }
}
