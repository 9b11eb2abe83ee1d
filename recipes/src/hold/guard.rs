//! The methods that all RAII guards share.

/// Implements a guard with the field `hold`. `$release` names its release method, and any further
/// fields start with their defaults.
macro_rules! impl_guard {
    ($guard:ident, $release:ident $(, $field:ident)*) => {
        impl From<crate::Hold> for $guard {
            fn from(hold: crate::Hold) -> Self {
                Self { hold, $($field: Default::default()),* }
            }
        }

        impl std::ops::Deref for $guard {
            type Target = crate::Grant;

            fn deref(&self) -> &crate::Grant {
                &self.hold.grant
            }
        }

        impl $guard {
            /// Returns a handle to the hold that can be shared but cannot release it.
            pub fn grant(&self) -> &crate::Grant {
                &self.hold.grant
            }

            /// Ends the hold, and returns a revision at which its keys were gone. Retries until the
            /// outcome is known or the session ends. Dropping the future doesn't stop the release.
            ///
            /// A live clone of the grant [delays the release](crate::Grant#work-delays-the-release).
            /// The call then returns 0 after at most 1 s.
            ///
            /// # Errors
            /// [`Error::Lost`](crate::Error::Lost) if the hold had already ended, or if the session
            /// is lost or suspended before the response arrives. The release then continues in the
            /// background.
            pub async fn $release(self) -> Result<i64, crate::Error> {
                self.hold.release().await
            }

            /// Waits for the verdict on a [suspension](crate::BatonBuilder::grace). If the cluster
            /// confirms the hold, the guard is valid again, with the same fencing token and a new
            /// [loss signal](crate::Grant::lost). Earlier signals, clones of the earlier
            /// [`Grant`](crate::Grant) and nested holds stay lost. A valid guard returns at once.
            ///
            /// Stop the work first. A guard that is neither resumed nor dropped within the grace
            /// period is released. Cancel safe.
            ///
            /// # Errors
            /// [`Error::Lost`](crate::Error::Lost) if the hold has ended, or the session is
            /// shutting down.
            pub async fn resume(&mut self) -> Result<(), crate::Error> {
                self.hold.resume().await
            }
        }
    };
}
pub(crate) use impl_guard;
