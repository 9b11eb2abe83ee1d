//! How errors name the resource of a call, in the server, the Rust library and `batonctl`.

use std::fmt;

/// etcd's text for a denied request. It starts the [denial](Resource::denial) of a recipe.
pub const PERMISSION_DENIED: &str = "etcdserver: permission denied";

/// Limits of the names in a message, which may travel in a header.
const NAME_CHARS_MAX: usize = 100;
const NAMES_MAX: usize = 3;

/// A kind of recipe, as `batonctl role grant-recipe` distinguishes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Kind {
    Barrier,
    Config,
    Counter,
    Cron,
    DoubleBarrier,
    Election,
    Group,
    Latch,
    Lock,
    Once,
    Queue,
    Rate,
    Semaphore,
    Service,
    Shards,
}

impl Kind {
    /// Returns the kind as an argument of `batonctl role grant-recipe`.
    pub fn argument(self) -> String {
        match self {
            Self::DoubleBarrier => "double-barrier".to_owned(),
            kind => format!("{kind:?}").to_lowercase(),
        }
    }

    fn noun(self) -> String {
        match self {
            Self::Cron => "cron job".to_owned(),
            Self::Once => "task".to_owned(),
            Self::Rate => "rate limiter".to_owned(),
            Self::Shards => "shard group".to_owned(),
            kind => kind.argument().replace('-', " "),
        }
    }
}

/// The recipe that a call uses. Displayed like `lock "deploy"`.
#[derive(Clone, Debug)]
pub struct Resource {
    kind: Kind,
    name: String,
    /// Further names of a call that uses several locks or queues.
    others: Vec<String>,
}

impl Resource {
    /// Returns the recipe of this kind and name.
    pub fn new(kind: Kind, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            others: Vec::new(),
        }
    }

    /// Returns the configuration under `prefix`, if a recipe grant can cover that prefix.
    pub fn config(prefix: &str) -> Option<Self> {
        Some(Self::new(Kind::Config, prefix.strip_suffix('/')?))
    }

    /// Adds further recipes of the same kind.
    #[must_use]
    pub fn and<'a>(mut self, names: impl IntoIterator<Item = &'a str>) -> Self {
        let names = names.into_iter().take(NAMES_MAX);
        self.others.extend(names.map(str::to_owned));
        self
    }

    /// Appends the resource to the first line of `message`, unless the message has its name.
    pub fn add_to(&self, message: &mut String) {
        if !self.name.is_empty() && !message.contains(&quoted(&self.name)) {
            let end = message.find('\n').unwrap_or(message.len());
            message.insert_str(end, &format!(" ({self})"));
        }
    }

    /// Returns the message for a denied call. `user` is empty if it is unknown.
    pub fn denial(&self, user: &str) -> String {
        let name = match self.others.is_empty() {
            true => word_or(&self.name, "NAME"),
            false => "NAME".to_owned(),
        };
        let remedy = remedy(user, &self.kind.argument(), &name);
        let user = subject(user);
        format!("{PERMISSION_DENIED}: {user} may not use {self}; {remedy}")
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.noun(), quoted(&self.name))?;
        for (count, name) in (2..).zip(&self.others) {
            match count <= NAMES_MAX {
                true => write!(f, " with {}", quoted(name))?,
                false => return f.write_str(" and others"),
            }
        }
        Ok(())
    }
}

/// Returns the reason and the remedy for a denied session. `user` is empty if it is unknown.
pub fn session_denial(user: &str) -> String {
    format!(
        "a session needs read and write permission on the key baton.recipes/sessions, which {} \
         lacks. Every recipe grant includes it; {}",
        subject(user),
        remedy(user, "KIND", "NAME")
    )
}

fn subject(user: &str) -> String {
    match user {
        "" => "this user".to_owned(),
        user => format!("user {}", quoted(user)),
    }
}

/// `batonctl app add` names a role after its user.
fn remedy(user: &str, kind: &str, name: &str) -> String {
    let role = word_or(user, "ROLE");
    format!(
        "an administrator can run `batonctl role grant-recipe {role} {kind} {name}`, or the same \
         for another role of the user"
    )
}

fn quoted(name: &str) -> String {
    let start: String = name.chars().take(NAME_CHARS_MAX).collect();
    let more = if start.len() < name.len() { "..." } else { "" };
    format!("{start:?}{more}")
}

/// Returns `text` if an administrator can safely paste it into a shell, and otherwise `placeholder`.
fn word_or(text: &str, placeholder: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-:@".contains(letter);
    let is_word = text.starts_with(|letter| letter != '-')
        && text.len() <= NAME_CHARS_MAX
        && text.chars().all(is_plain);
    if is_word { text } else { placeholder }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_a_shell_would_interpret_stays_out_of_the_command() {
        for name in ["a; rm b", "$(a)", "--prefix", "a\nb"] {
            let denial = Resource::new(Kind::Lock, name).denial(name);
            assert!(denial.contains("grant-recipe ROLE lock NAME`"), "{denial}");
        }
    }

    #[test]
    fn a_denial_of_many_long_names_is_short() {
        let name = "n".repeat(10_000);
        let locks = Resource::new(Kind::Lock, &name).and([&*name; 50]);
        assert!(locks.denial(&name).len() < 1000);
    }

    #[test]
    fn a_message_gets_the_name_once_on_its_first_line() {
        let mut message = "failed\nRetry.".to_owned();
        for _ in 0..2 {
            Resource::new(Kind::Rate, "api").add_to(&mut message);
        }
        assert_eq!(message, "failed (rate limiter \"api\")\nRetry.");
    }
}
