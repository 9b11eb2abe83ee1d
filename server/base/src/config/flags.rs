//! The table of all flags, with their names, defaults and effects, and the `--help` text.

mod autopilot;
mod clustering;
mod corruption;
mod discovery;
mod legacy;
mod member;
mod monitoring;
mod security;

pub(super) use autopilot::AUTOPILOT;
use clustering::CLUSTERING;
use corruption::CORRUPTION;
use discovery::DISCOVERY;
pub(super) use legacy::{LEGACY, LEGACY_GATE_FLAGS};
use member::MEMBER;
use monitoring::MONITORING;
use security::SECURITY;

use super::value::Kind;

/// The default of `--initial-cluster-token`.
pub(super) const DEFAULT_TOKEN: &str = "etcd-cluster";

/// The effect of setting a flag.
#[derive(Clone, Copy, Debug)]
pub(super) enum Effect {
    /// The flag takes effect.
    Honored,
    /// The flag is accepted, with a warning that gives this reason for ignoring it.
    Ignored(&'static str),
    /// Any non-default value fails startup, because the flag cannot safely be ignored.
    Refused(&'static str),
    /// Like `Refused`, but only at the first start. A member with data already knows its cluster.
    RefusedWithoutData(&'static str),
    /// A deprecated alias of the named flag.
    OldNameOf(&'static str),
}

/// The definition of a flag.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) default: &'static str,
    pub(super) kind: Kind,
    pub(super) effect: Effect,
    /// One line for `--help`.
    pub(super) help: &'static str,
}

impl Flag {
    /// Whether the flag is specific to Baton, and therefore not read from `ETCD_*` variables.
    pub(super) fn is_own(&self) -> bool {
        OWN.iter().chain(AUTOPILOT).any(|own| own.name == self.name)
    }

    /// Returns the flag that this one is a deprecated name of, or else this one.
    pub(super) fn current(&self) -> &Self {
        match self.effect {
            OldNameOf(new) => find(new).unwrap_or(self),
            _ => self,
        }
    }
}

use Effect::{Honored, Ignored, OldNameOf, Refused, RefusedWithoutData};
use Kind::{Bool, Text, Uint};

const fn flag(
    name: &'static str,
    default: &'static str,
    kind: Kind,
    effect: Effect,
    help: &'static str,
) -> Flag {
    Flag {
        name,
        default,
        kind,
        effect,
        help,
    }
}

/// Flags that select the mode of operation and are evaluated before all others.
pub(super) const COMMANDS: &[Flag] = &[
    flag(
        "version",
        "false",
        Bool,
        Honored,
        "Print the version and exit.",
    ),
    flag(
        "dev",
        "false",
        Bool,
        Honored,
        "Start a disposable single-member cluster on free ports, print its URL, and exit with the parent process. Environment variables are ignored.",
    ),
    flag(
        "members",
        "1",
        Uint,
        Honored,
        "With --dev, run this many members (1 to 7) as separate processes, and also print the URL of a control API that injects faults.",
    ),
    flag(
        "peer-proxies",
        "",
        Text,
        Honored,
        "TCP proxies through which to reach peers, as PEER_URL=PROXY_URL pairs. Set by --members, to inject partitions.",
    ),
    flag(
        "prefer-env",
        "false",
        Bool,
        Honored,
        "Let an environment variable or a key of the config file override its flag instead of conflicting with it. Set by the container image's default command.",
    ),
    flag(
        "config-file",
        "",
        Text,
        Honored,
        "Read settings from a YAML file whose keys are flag names. Another flag or environment variable that disagrees with the file is an error.",
    ),
];

/// Flags that etcd does not have.
pub(super) const OWN: &[Flag] = &[
    flag(
        "rpc-threads",
        "0",
        Uint,
        Honored,
        "Maximum number of threads for client requests. 0 means one per CPU core.",
    ),
    flag(
        "memory-limit-bytes",
        "0",
        Kind::Bytes,
        Honored,
        "Memory limit used to size history and buffers. 0 means the cgroup limit, or physical memory if there is none.",
    ),
    flag(
        "value-cache-bytes",
        "33554432",
        Kind::Bytes,
        Honored,
        "Size of the cache for values larger than 64 bytes. A miss reads from disk. 0 keeps no values in memory, not even small ones.",
    ),
    flag(
        "metrics-names",
        "",
        Text,
        Honored,
        "Comma-separated locks, queues, schedules and quotas that get their own series in the unauthenticated /metrics: NAME, PREFIX* (one series for all matches, except for quotas) or *, optionally after lock:, queue:, schedule: or quota:.",
    ),
    flag(
        "discovery-srv-nameserver",
        "",
        Text,
        Honored,
        "DNS server (IP:PORT) to query for SRV records instead of the servers in /etc/resolv.conf.",
    ),
    // etcd supports this setting only in its config file.
    flag(
        "client-cert-allowed-cn",
        "",
        Text,
        Honored,
        "Comma-separated common names (CN). A client certificate must have one of them.",
    ),
];

pub(super) const UNSAFE: &[Flag] = &[
    flag(
        "force-new-cluster",
        "false",
        Bool,
        Honored,
        "Form a single-member cluster from this member's data after a permanent loss of quorum. Use it for one start only.",
    ),
    flag(
        "force-new-cluster-bump-counters",
        "0",
        Uint,
        Honored,
        "Add this amount to every counter, with --force-new-cluster or after etcdutl's restore. Must be set, even to 0, if the data has counters.",
    ),
    flag(
        "force-new-cluster-planned-move",
        "false",
        Bool,
        Honored,
        "With --force-new-cluster, keep the revision, the holds and the counters. Safe only if this member has every acknowledged write.",
    ),
    flag(
        "unsafe-no-fsync",
        "false",
        Bool,
        Ignored("the Raft log is always fsynced"),
        "",
    ),
];

/// The flags, grouped by their `--help` heading.
const SECTIONS: &[(&str, &[Flag])] = &[
    ("General", COMMANDS),
    ("Member", MEMBER),
    ("Clustering", CLUSTERING),
    ("Discovery", DISCOVERY),
    ("Security", SECURITY),
    ("Logging and monitoring", MONITORING),
    ("Corruption checks", CORRUPTION),
    ("Autopilot", AUTOPILOT),
    ("Baton", OWN),
    ("Unsafe", UNSAFE),
];

/// Returns all flags, including legacy ones.
pub(super) fn all() -> impl Iterator<Item = &'static Flag> {
    SECTIONS
        .iter()
        .flat_map(|(_, flags)| flags.iter())
        .chain(LEGACY)
}

/// Returns the flags that configure a member, which are all but the [`COMMANDS`].
pub(super) fn settings() -> impl Iterator<Item = &'static Flag> {
    all().filter(|flag| COMMANDS.iter().all(|command| command.name != flag.name))
}

/// Looks up a flag by name.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    all().find(|flag| flag.name == name)
}

/// Suggests a flag for an unknown name: the closest by edit distance if it is close enough, otherwise the shortest that contains
/// `name`.
pub(super) fn nearest(name: &str) -> Option<&'static str> {
    let slip = all()
        .map(|flag| (strsim::osa_distance(name, flag.name), flag.name))
        .min()
        .filter(|(distance, known)| {
            *distance <= 2.max(known.len() / 3) && *distance < name.len().min(known.len())
        });
    let part = || {
        all()
            .filter(|flag| name.len() >= PART_LEN_MIN && flag.name.contains(name))
            .map(|flag| (flag.name.len(), flag.name))
            .min()
    };
    slip.or_else(part).map(|(_, known)| known)
}

/// Minimum length of a name for substring suggestions.
const PART_LEN_MIN: usize = 4;

/// The short usage text.
pub(super) const USAGE: &str = "\
Usage:

  batond [flags]
    Start a member of a Baton cluster.

  batond --dev [flags]
    Start a server for development and tests, with temporary data, and print its URL.

  batond --dev --members 3 [flags]
    Start a cluster for failover tests, and print its endpoints and the URL of its control API.

  batond init [flags]
    Create a cluster from the empty --autopilot members at --join, unless one exists, and exit.
    Without --autopilot, let the empty members of --initial-cluster create it without the silent ones.

  batond inspect <data-dir> [--entries]
    Print the Raft vote, log and applied state of a data directory as JSON.

  batond --version
    Print the version.

  batond -h | --help
    Print all flags.

  batond --config-file <file>
    Start with the settings in a YAML file, instead of flags and environment variables.
";

/// Returns the `--help` text: the effective flags by section, followed by the names of the ignored ones.
pub(super) fn help() -> String {
    let mut text = format!(
        "{USAGE}\nEvery flag can also be set with an environment variable, such as ETCD_DATA_DIR or \
         BATON_DATA_DIR for --data-dir.\nFlags have the same names and meanings as in etcd. \
         The flags under \"Autopilot\" and \"Baton\" are read only from BATON_ variables.\n"
    );
    let mut accepted = Vec::new();
    for (title, flags) in SECTIONS {
        text.push_str(&format!("\n{title}:\n"));
        for flag in *flags {
            match flag.effect {
                Honored => text.push_str(&format!(
                    "  --{} '{}'\n    {}\n",
                    flag.name, flag.default, flag.help
                )),
                Refused(why) | RefusedWithoutData(why) => text.push_str(&format!(
                    "  --{} '{}'\n    {} ({why})\n",
                    flag.name, flag.default, flag.help
                )),
                Ignored(_) | OldNameOf(_) => accepted.push(flag.name),
            }
        }
    }
    text.push_str("\nAccepted for etcd compatibility and ignored:\n");
    for name in accepted {
        text.push_str(&format!("  --{name}\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::value;

    #[test]
    fn no_two_flags_have_the_same_name() {
        let mut names = BTreeSet::new();
        for flag in all() {
            assert!(names.insert(flag.name), "{} is there twice", flag.name);
        }
    }

    #[test]
    fn every_default_is_valid_for_its_type() {
        for flag in all().filter(|flag| !flag.default.is_empty()) {
            value::check(flag.kind, flag.default).unwrap();
        }
    }

    #[test]
    fn every_old_name_maps_to_a_flag_of_the_same_type() {
        for flag in all() {
            if let OldNameOf(new) = flag.effect {
                assert_eq!(find(new).unwrap().kind, flag.kind, "{}", flag.name);
            }
        }
    }

    #[test]
    fn a_typo_suggests_the_intended_flag() {
        assert_eq!(nearest("listen-client-url"), Some("listen-client-urls"));
        assert_eq!(nearest("datadir"), Some("data-dir"));
        assert_eq!(nearest("completely-different-thing-altogether"), None);
    }

    #[test]
    fn a_partial_name_suggests_the_intended_flag() {
        assert_eq!(nearest("quota"), Some("quota-backend-bytes"));
        assert_eq!(nearest("retention"), Some("auto-compaction-retention"));
        assert_eq!(nearest("to"), None);
    }

    #[test]
    fn no_client_takes_the_variable_of_a_flag_for_a_typo() {
        for flag in super::all() {
            let name = flag.name.to_ascii_uppercase().replace(['-', '.'], "_");
            let meant = baton_cli_common::variables::meant(&format!("BATON_{name}"));
            assert_eq!(meant, None, "{name}");
        }
    }
}
