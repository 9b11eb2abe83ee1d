//! The directory that `cluster init` writes. docs/cluster.md describes its layout.

use std::fs::File;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use baton_client::Credentials;
use clap::Args;
use serde::{Deserialize, Serialize};

use super::ca::{self, Ca, MEMBER_NAME};
use super::host::{Listener, Member};
use crate::commands::random_secret;
use crate::env_file::{self, APPS_DIRECTORY, CA_FILE};
use crate::error::{Failure, Result};
use crate::files::{self, PUBLIC, SECRET};
use crate::go;

const MANIFEST_FILE: &str = "cluster.json";
const ADMIN_FILE: &str = "admin.env";
const CONFIG_FILE: &str = "batond.yaml";
const CREATION_MARKER: &str = "data/create-cluster";
const IDENTITY_FILE: &str = "member.pem";
const ROOT_HASH_FILE: &str = "root-password.bcrypt";
/// The default of `batond --bcrypt-cost`.
const BCRYPT_COST: u32 = 10;

/// The flags of the commands that issue certificates.
#[derive(Args, Debug)]
pub struct Issuing {
    /// Directory of the cluster's CA and generated files
    #[arg(long, default_value = "baton-cluster")]
    pub dir: PathBuf,
    /// Validity of the members' certificates, in days or as a duration such as 12w
    #[arg(long, default_value = "365", value_parser = parse_days)]
    pub days: u32,
}

/// Parses a number of days, or a duration of whole days.
fn parse_days(text: &str) -> std::result::Result<u32, String> {
    const DAY_NANOS: u128 = 86_400 * 1_000_000_000;
    let unit = if text.contains(char::is_alphabetic) {
        ""
    } else {
        "d"
    };
    go::parse_duration(&format!("{text}{unit}"))
        .ok()
        .filter(|time| time.as_nanos().is_multiple_of(DAY_NANOS))
        .and_then(|time| u32::try_from(time.as_nanos() / DAY_NANOS).ok())
        .filter(|days| (1..=ca::DAYS).contains(days))
        .ok_or_else(|| {
            format!(
                "expected 1 to {} whole days, such as 90, 90d or 12w",
                ca::DAYS
            )
        })
}

/// The settings from which a member's directory is generated.
#[derive(Serialize, Deserialize)]
struct Manifest {
    token: String,
    root_password_hash: String,
    sans: Vec<String>,
    listen: Option<IpAddr>,
    members: Vec<Member>,
}

impl Manifest {
    fn save(&self, directory: &Path) -> Result<()> {
        let json = serde_json::to_string_pretty(self).map_err(std::io::Error::from)?;
        files::write(&directory.join(MANIFEST_FILE), &(json + "\n"), SECRET)
    }
}

/// An open cluster directory, locked against concurrent changes.
pub struct Directory {
    path: PathBuf,
    manifest: Manifest,
    pub ca: Ca,
    _lock: File,
}

impl Directory {
    /// Generates the files of a new cluster, all or none. The first member is authorized to create the cluster.
    pub fn create(
        path: &Path,
        members: Vec<Member>,
        sans: Vec<String>,
        listen: Option<IpAddr>,
        days: u32,
    ) -> Result<Self> {
        if path
            .read_dir()
            .is_ok_and(|mut entries| entries.next().is_some())
        {
            return Err(Failure::error(format!(
                "{} is not empty, and nothing was changed: pass a new --dir, or add members with `batonctl cluster add-host`",
                path.display()
            )));
        }
        let root = Credentials {
            user: "root".to_owned(),
            password: random_secret(),
        };
        let endpoints: Vec<_> = members.iter().map(Member::client_url).collect();
        let admin = env_file::format(&endpoints, Some(path), &root)?;
        let manifest = Manifest {
            token: random_secret(),
            root_password_hash: bcrypt::hash(&root.password, BCRYPT_COST)
                .map_err(std::io::Error::other)?,
            sans,
            listen,
            members,
        };
        files::create_directory(path, |staged| {
            Ca::create(staged)?;
            manifest.save(staged)?;
            let staged = Self::open(staged)?;
            files::write(&staged.admin_file(), &admin, SECRET)?;
            for member in &manifest.members {
                staged.create_member(member, Some(manifest.members.len()), days)?;
            }
            files::write(&staged.creation_marker(), "", SECRET)
        })?;
        Self::open(path)
    }

    pub fn open(path: &Path) -> Result<Self> {
        let file = path.join(MANIFEST_FILE);
        if file.try_exists().is_ok_and(|exists| !exists) {
            return Err(Failure::error(format!(
                "{} not found: pass the directory that `batonctl cluster init` wrote with --dir",
                file.display()
            )));
        }
        let lock = files::lock(path)?;
        let manifest = serde_json::from_str(&files::read(&file)?)
            .map_err(|error| Failure::error(format!("invalid {}: {error}", file.display())))?;
        Ok(Self {
            path: path.to_owned(),
            manifest,
            ca: Ca::open(path)?,
            _lock: lock,
        })
    }

    pub fn members(&self) -> &[Member] {
        &self.manifest.members
    }

    pub fn admin_file(&self) -> PathBuf {
        self.path.join(ADMIN_FILE)
    }

    pub fn config_file(&self, member: &Member) -> PathBuf {
        self.member_directory(member).join(CONFIG_FILE)
    }

    /// Returns the file that authorizes the first member to create the cluster.
    pub fn creation_marker(&self) -> PathBuf {
        self.member_directory(&self.members()[0])
            .join(CREATION_MARKER)
    }

    /// Returns the `ca.crt` of the cluster, and those of its members and applications.
    pub fn bundle_files(&self) -> Vec<PathBuf> {
        let apps = self.path.join(APPS_DIRECTORY).read_dir();
        let apps = apps.into_iter().flatten().flatten().map(|it| it.path());
        let members = self.members().iter().map(|it| self.member_directory(it));
        let all = std::iter::once(self.path.clone())
            .chain(members)
            .chain(apps);
        all.map(|it| it.join(CA_FILE))
            .filter(|it| it.exists())
            .collect()
    }

    /// Whether the current CA has issued all member certificates in this directory.
    pub fn has_current_certificates(&self) -> Result<bool> {
        for member in self.members() {
            let file = self.member_directory(member).join(IDENTITY_FILE);
            if file.exists() && !self.ca.has_issued(&files::read(&file)?) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn member_directory(&self, member: &Member) -> PathBuf {
        self.path.join("members").join(&member.name)
    }

    /// Records the members that are new, adds them to `join` of the others, and then creates the directories that are missing.
    pub fn add(&mut self, members: &[Member], days: u32) -> Result<()> {
        for member in members {
            if !self.members().contains(member) {
                self.manifest.members.push(member.clone());
            }
        }
        self.manifest.save(&self.path)?;
        for known in self.members() {
            // A creation waits for every address in the creator's `join`.
            let may_create = self.member_directory(known).join(CREATION_MARKER).exists();
            let config = self.config_file(known);
            if config.exists() && !may_create {
                files::edit(&config, |text| extend_join(text, members))?;
            }
        }
        members
            .iter()
            .try_for_each(|member| self.create_member(member, None, days))
    }

    /// Replaces a member's certificate and key, and returns the path of their file.
    pub fn renew(&self, member: &Member, days: u32) -> Result<PathBuf> {
        // The directory may have been moved to the member's host.
        self.create_member(member, None, days)?;
        let file = self.member_directory(member).join(IDENTITY_FILE);
        files::write(&file, &self.issue(member, days)?, SECRET)?;
        Ok(file)
    }

    fn issue(&self, member: &Member, days: u32) -> Result<String> {
        let hosts = std::iter::once(&member.host).chain(&self.manifest.sans);
        self.ca.issue(hosts.cloned().collect(), days)
    }

    /// Creates a member's directory unless it exists. Only founders have a `size`: the cluster may have been resized since.
    fn create_member(&self, member: &Member, size: Option<usize>, days: u32) -> Result<()> {
        let path = self.member_directory(member);
        if path.exists() {
            return Ok(());
        }
        files::create_directory(&path, |staged| {
            let write = |name: &str, text: &str, mode| files::write(&staged.join(name), text, mode);
            write(CONFIG_FILE, &self.config(member, size), SECRET)?;
            write(IDENTITY_FILE, &self.issue(member, days)?, SECRET)?;
            write(ROOT_HASH_FILE, &self.manifest.root_password_hash, SECRET)?;
            write(CA_FILE, &self.ca.bundle, PUBLIC)
        })
    }

    fn config(&self, member: &Member, size: Option<usize>) -> String {
        let listen = |listener| member.listen_url(listener, self.manifest.listen);
        let join: Vec<_> = self.members().iter().map(Member::peer_url).collect();
        format!(
            r#"# Generated by batonctl, which later changes only `join`. `batond --help` lists all settings.
name: {name:?}
data-dir: ${{CONFIG_DIR}}/data

listen-client-urls: {listen_client}
advertise-client-urls: {client}
listen-peer-urls: {listen_peer}
initial-advertise-peer-urls: {peer}
# Serves only metrics and health checks, such as /readyz.
listen-metrics-urls: {listen_metrics}

autopilot: true
join: {join}
{size}initial-cluster-token: {token:?}
initial-root-password-file: ${{CONFIG_DIR}}/{ROOT_HASH_FILE}

# Clients log in with a password, and need no certificate.
client-transport-security:
  cert-file: ${{CONFIG_DIR}}/{IDENTITY_FILE}
  key-file: ${{CONFIG_DIR}}/{IDENTITY_FILE}

peer-transport-security:
  cert-file: ${{CONFIG_DIR}}/{IDENTITY_FILE}
  key-file: ${{CONFIG_DIR}}/{IDENTITY_FILE}
  trusted-ca-file: ${{CONFIG_DIR}}/{CA_FILE}
  client-cert-auth: true
  allowed-cn: [{MEMBER_NAME:?}]
  # A multi-homed member, or one behind NAT, connects from an address that its certificate does not name.
  skip-client-san-verification: true
"#,
            name = member.name,
            listen_client = listen(Listener::Client),
            client = member.client_url(),
            listen_peer = listen(Listener::Peer),
            peer = member.peer_url(),
            listen_metrics = listen(Listener::Metrics),
            join = join.join(","),
            size = size.map_or_else(String::new, |size| format!("expected-size: {size}\n")),
            token = self.manifest.token,
        )
    }
}

/// Adds `members` to `join` in a configuration, unless the operator has changed the form of that line.
fn extend_join(config: &str, members: &[Member]) -> String {
    let lines = config.split_inclusive('\n').map(|line| {
        let list = line.trim_end().strip_prefix("join: ");
        let Some(list) = list.filter(|it| it.starts_with("https://") && !it.contains(' ')) else {
            return line.to_owned();
        };
        let urls = members.iter().map(Member::peer_url);
        let missing = urls.filter(|url| !list.split(',').any(|it| it == url));
        line.replace(
            list,
            &missing.fold(list.to_owned(), |all, url| all + "," + &url),
        )
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_validity_is_whole_days_with_or_without_a_unit() {
        for (text, days) in [
            ("30", Some(30)),
            ("30d", Some(30)),
            ("2w", Some(14)),
            ("36h", None),
            ("0", None),
            ("86400", None),
        ] {
            assert_eq!(parse_days(text).ok(), days, "{text}");
        }
    }
}
