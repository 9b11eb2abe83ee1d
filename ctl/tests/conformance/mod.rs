//! Conformance suite: every interface must give each recipe the same behaviour.
//!
//! A scenario is written once against [`driver::Driver`] and becomes one test per driver, named
//! `scenarios::<recipe>::<scenario>::<driver>`. [`harness::run`] lists the drivers. Behaviour that only one interface has is
//! tested with that interface.

mod driver;
mod golden;
mod harness;

/// Defines scenarios and one test per scenario and driver. The first token is `all` or an explicit list of drivers. After `all`,
/// `- driver` excludes a driver and `+ driver` adds a variant of one. A comment says why a driver is left out.
macro_rules! scenarios {
    (all $(- $excluded:ident)* $(+ $extra:ident)*; $($scenarios:tt)*) => {
        scenarios! {
            [
                rust, rust_etcd, grpc, cli, session, lock_service, lock_service_etcd, mixed_rust_first, mixed_grpc_first
                $(, $extra)* $(- $excluded)*
            ];
            $($scenarios)*
        }
    };
    ($drivers:tt; $(async fn $name:ident($test:ident: Test) $body:block)*) => {$(
        async fn $name($test: Test) $body
        scenarios!(@tests $name $drivers);
    )*};
    (@tests $name:ident [$($driver:ident),* $(- $excluded:ident)*]) => {
        mod $name {
            macro_rules! test_unless_excluded {
                $(($excluded) => {};)*
                ($included:ident) => { scenarios!(@test $name $included); };
            }
            $(test_unless_excluded!($driver);)*
        }
    };
    (@test $name:ident rust_etcd) => {
        scenarios!(@test $name rust_etcd #[ignore = "needs etcd"]);
    };
    (@test $name:ident lock_service_etcd) => {
        scenarios!(@test $name lock_service_etcd #[ignore = "needs etcd"]);
    };
    (@test $name:ident $driver:ident $(#[$tier:meta])?) => {
        #[tokio::test]
        $(#[$tier])?
        async fn $driver() {
            crate::conformance::harness::run(stringify!($driver), super::$name).await;
        }
    };
}

mod drivers {
    pub mod cli;
    pub mod grpc;
    pub mod lock_service;
    pub mod rust;
    pub mod session;
}

mod scenarios {
    pub mod compatibility;
    mod discovery;
    mod interface_pairs;
    mod job_queue;
    mod locks;
    mod queue_management;
    mod shared_state;
}
