//! Leases survive another client's heavy requests.
