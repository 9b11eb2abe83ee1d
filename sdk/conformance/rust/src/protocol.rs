//! The commands and events of the driver protocol.

use std::io::Write;

use baton_recipes::Error;
use serde::Deserialize;
use serde_json::{Map, Value, json};

#[derive(Deserialize)]
pub struct Request {
    pub id: u64,
    #[serde(flatten)]
    pub command: Command,
}

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum Command {
    Lock(Lock),
    Acquire(Acquire),
    Resume {
        work: usize,
    },
    Name {
        parts: Vec<String>,
    },
    Release {
        work: usize,
    },
    Finish {
        work: usize,
        #[serde(flatten)]
        ending: Ending,
    },
    Check {
        work: usize,
        stall_ms: Option<u64>,
    },
    Step {
        work: usize,
    },
    Put {
        work: usize,
        key: String,
        value: String,
    },
    Nest {
        work: usize,
        run: Option<String>,
        #[serde(flatten)]
        fields: Map<String, Value>,
    },
    Lead {
        name: String,
        value: String,
    },
    Candidate {
        name: String,
        value: String,
    },
    Observe {
        name: String,
    },
    Config {
        prefix: String,
    },
    Watch {
        prefix: String,
        revision: i64,
    },
    Push(Push),
    Wait {
        queue: String,
        job: String,
    },
    Work {
        queue: String,
        concurrency: usize,
        grace_ms: u64,
    },
    Shards {
        group: String,
        count: u32,
        worker: String,
        address: String,
    },
    ShardOf {
        key: String,
        count: u32,
    },
    OwnerOf {
        group: String,
        key: String,
    },
    Cancel {
        target: u64,
    },
    Close,
    Health,
    Stats,
    Fork {
        linger: bool,
    },
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Lock {
    pub name: String,
    #[serde(rename = "try")]
    pub is_try: bool,
    pub timeout_ms: Option<u64>,
    pub shared: bool,
    pub blind: bool,
    pub nests: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Acquire {
    pub name: String,
    pub election: bool,
    pub value: String,
    pub priority: Option<u16>,
    pub watch: bool,
}

#[derive(Deserialize)]
pub struct Push {
    pub queue: String,
    pub payload: String,
    pub group: Option<String>,
    pub key: Option<String>,
    #[serde(default)]
    pub replace: bool,
    pub attempts: Option<u32>,
    pub tenant: Option<String>,
    pub part_of: Option<String>,
    pub after: Option<String>,
    #[serde(default)]
    pub allow_dead_parts: bool,
}

/// The fields of `finish`.
#[derive(Deserialize)]
pub struct Ending {
    pub outcome: Outcome,
    pub message: Option<String>,
    #[serde(default)]
    pub echo: bool,
    pub key: Option<String>,
    pub value: Option<String>,
    pub queue: Option<String>,
    pub payload: Option<String>,
    pub part_of: Option<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Ok,
    Fail,
    Permanent,
    Postpone,
    Unprintable,
    Stop,
    Rethrow,
    Wrap,
}

/// An error under the name that the SDKs have for it.
#[derive(Clone)]
pub struct Failure {
    pub name: &'static str,
    pub message: String,
    /// The library's error, for `rethrow` and `wrap`.
    pub cause: Option<Error>,
}

impl Failure {
    pub fn new(name: &'static str, message: impl ToString) -> Self {
        let message = message.to_string();
        Self {
            name,
            message,
            cause: None,
        }
    }

    pub fn fields(&self) -> Value {
        json!({"error": self.name, "message": self.message})
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        use baton_client::Error as Client;
        let name = match &error {
            Error::TimedOut { .. } => "Busy",
            Error::Deadlock { .. } => "Deadlock",
            Error::Lost { .. } | Error::Stale { .. } | Error::Replaced { .. } => "Lost",
            Error::Application(_) => "Failed",
            Error::Handoff { .. } => "Handoff",
            Error::Invalid(_) | Error::Client(Client::Invalid(_)) => "Invalid",
            Error::Client(Client::Unavailable { .. }) => "Unavailable",
            Error::Client(Client::Unknown { .. }) => "OutcomeUnknown",
            Error::Client(Client::Refused(refusal))
                if refusal.is_unauthenticated() || refusal.is_permission_denied() =>
            {
                "Denied"
            }
            Error::Client(Client::Refused(refusal)) if refusal.is_unimplemented() => "Unsupported",
            _ => "Other",
        };
        Self {
            cause: Some(error.clone()),
            ..Self::new(name, error)
        }
    }
}

/// Decodes a payload, which has one character per byte.
pub fn to_bytes(payload: &str) -> Vec<u8> {
    payload.chars().map(|byte| byte as u8).collect()
}

/// Encodes a payload with one character per byte.
pub fn from_bytes(payload: &[u8]) -> String {
    payload.iter().copied().map(char::from).collect()
}

/// Writes an event. `id` is the command that caused it.
pub fn emit(id: Option<u64>, event: &str, mut fields: Value) {
    fields["event"] = event.into();
    if let Some(id) = id {
        fields["id"] = id.into();
    }
    writeln!(std::io::stdout().lock(), "{fields}").expect("the runner reads stdout");
}
