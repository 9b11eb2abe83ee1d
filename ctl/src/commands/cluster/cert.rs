//! `batonctl cert`: renews the members' certificates, and rotates their CA.

use clap::{Args, Subcommand, ValueEnum};

use super::ca::Ca;
use super::directory::{Directory, Issuing};
use super::host::Member;
use crate::error::{Failure, Result};
use crate::{files, output};

/// Renew the certificates that `cluster init` issued, and rotate their CA
#[derive(Debug, Subcommand)]
pub enum Cert {
    Renew(Renew),
    RotateCa(RotateCa),
}

impl Cert {
    pub fn run(self) -> Result<()> {
        match self {
            Self::Renew(renew) => renew.run(),
            Self::RotateCa(rotate) => rotate.run(),
        }
    }
}

/// Issue new certificates and keys, which members reload without a restart
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  batonctl cert renew
  batonctl cert renew n2 --days 90")]
pub struct Renew {
    /// Names of the members [default: all]
    #[arg(value_name = "MEMBER")]
    names: Vec<String>,
    #[command(flatten)]
    issuing: Issuing,
}

impl Renew {
    fn run(self) -> Result<()> {
        let directory = Directory::open(&self.issuing.dir)?;
        let all = directory.members();
        let known: Vec<_> = all.iter().map(|member| member.name.clone()).collect();
        if let Some(unknown) = self.names.iter().find(|name| !known.contains(name)) {
            return Err(Failure::arguments(format!(
                "member {unknown:?} not found; the members are: {}",
                known.join(", ")
            )));
        }
        let is_chosen =
            |member: &&Member| self.names.is_empty() || self.names.contains(&member.name);
        renew(&directory, all.iter().filter(is_chosen), self.issuing.days)
    }
}

/// Replace the CA in three steps, without restarting a member
#[derive(Args, Debug)]
#[command(after_help = "\
After each step, copy the changed files to the members and clients that run from copies. An interrupted step can be repeated.

Examples:
  batonctl cert rotate-ca trust
  batonctl cert rotate-ca issue
  batonctl cert rotate-ca finish")]
pub struct RotateCa {
    /// The step to run
    step: Step,
    #[command(flatten)]
    issuing: Issuing,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Step {
    /// Generate a new CA, and add it to every ca.crt
    Trust,
    /// Renew all members' certificates with the new CA
    Issue,
    /// Remove the old CA from every ca.crt
    Finish,
}

impl RotateCa {
    fn run(self) -> Result<()> {
        let Issuing { dir, days } = self.issuing;
        let mut directory = Directory::open(&dir)?;
        let command = |step| format!("batonctl cert rotate-ca {step} --dir {}", files::word(&dir));
        match self.step {
            Step::Trust => {
                let next = Ca::stage_next(&dir)?;
                edit_bundles(&directory, |bundle| next.added_to(bundle))?;
                output::print(format!(
                    "Copy ca.crt to all members and clients, and restart the clients that do not reload it. Only then run:\n  {}\n",
                    command("issue")
                ))
            }
            Step::Issue => {
                if Ca::has_next(&dir) {
                    directory.ca = Ca::switch_to_next(&dir)?;
                } else if !directory.ca.has_predecessor() {
                    return Err(Failure::error(format!(
                        "there is no new CA: first run `{}`",
                        command("trust")
                    )));
                }
                renew(&directory, directory.members().iter(), days)?;
                output::print(format!(
                    "Once all members have their new file and `batonctl status` reports no problem, run:\n  {}\n",
                    command("finish")
                ))
            }
            Step::Finish => {
                if Ca::has_next(&dir) || !directory.has_current_certificates()? {
                    return Err(Failure::error(format!(
                        "members still have certificates from the old CA: first run `{}`",
                        command("issue")
                    )));
                }
                edit_bundles(&directory, |bundle| {
                    directory.ca.without_predecessors(bundle)
                })?;
                output::print(
                    "Copy ca.crt to all members and clients. Check `batonctl status` before you restart a member.\n",
                )
            }
        }
    }
}

fn renew<'a>(
    directory: &Directory,
    members: impl Iterator<Item = &'a Member>,
    days: u32,
) -> Result<()> {
    if edit_bundles(directory, |bundle| directory.ca.added_to(bundle))? {
        output::print(
            "These files lacked the current CA. Copy them to their hosts before any of the following.\n",
        )?;
    }
    for member in members {
        let file = files::word(&directory.renew(member, days)?);
        output::print(format!("Renewed {file} for {}\n", member.host))?;
    }
    output::print(
        "If a member runs from a copy of its directory, copy the file there. Members reload it without a restart.\n",
    )
}

/// Applies `edit` to every `ca.crt`, and returns whether any has changed.
fn edit_bundles(directory: &Directory, edit: impl Fn(&str) -> String) -> Result<bool> {
    let mut has_changed = false;
    for file in directory.bundle_files() {
        if files::edit(&file, &edit)? {
            has_changed = true;
            output::print(format!("Updated {}\n", files::word(&file)))?;
        }
    }
    Ok(has_changed)
}
