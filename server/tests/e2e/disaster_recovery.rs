//! Fencing tokens, counters and leases after a restore or `--force-new-cluster`.
