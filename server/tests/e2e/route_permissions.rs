//! Who may call each RPC and HTTP route.
