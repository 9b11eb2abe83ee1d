//! Tells reads from writes by the first bytes of a message, whose protocol is unknown.

const WRITES: [&str; 10] = [
    "INSERT ", "UPDATE ", "DELETE ", "CREATE ", "ALTER ", "DROP ", "COMMIT", "POST /", "PUT /",
    "PATCH /",
];
const READS: [&str; 7] = [
    "SELECT ",
    "BEGIN",
    "ROLLBACK",
    "DISCARD ",
    "DEALLOCATE ",
    "RESET ",
    "GET /",
];
const POSTGRES_TERMINATE: &[u8] = b"X\0\0\0\x04";
const POSTGRES_SYNC: &[u8] = b"S\0\0\0\x04";
/// The size of PostgreSQL's `COMMIT`. Shorter messages usually close a statement or a connection.
const STATEMENT_BYTES_MIN: usize = 12;
/// The overhead of a record in TLS 1.2 with AES-GCM, which exceeds that in TLS 1.3.
const TLS_OVERHEAD: usize = 29;

/// The probable meaning of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Statement {
    /// A query, or a connection pool's housekeeping.
    Read,
    /// A message that can be the write that an effect reports.
    Write,
    /// A message that proves nothing about the time of a commit.
    Other,
}

/// Whether PostgreSQL's messages are Parse and Describe, followed by Sync.
fn only_prepares(mut bytes: &[u8]) -> bool {
    while let [b'P' | b'D', 0, 0, high, low, ..] = *bytes {
        let length = usize::from(u16::from_be_bytes([high, low]));
        bytes = bytes.get(1 + length..).unwrap_or_default();
    }
    bytes == POSTGRES_SYNC
}

impl Statement {
    /// Returns `None` for a message that only opens or closes its connection, or prepares a statement.
    pub fn classify(bytes: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(bytes).to_ascii_uppercase();
        let has_any = |words: &[&str]| words.iter().any(|it| text.contains(it));
        Some(match bytes {
            POSTGRES_TERMINATE => return None,
            // Drivers prepare a statement now and then, which would shift the later positions.
            [b'P', 0, ..] if only_prepares(bytes) => return None,
            // PostgreSQL's SSLRequest, StartupMessage and password messages.
            [0, 0, 0, 8, 4, 0xd2, _, _] | [0, 0, _, _, 0, 3, 0, _, b'u', ..] | [b'p', 0, 0, ..] => {
                return None;
            }
            [0x15..=0x17, 3, ..] if bytes.len() < STATEMENT_BYTES_MIN + TLS_OVERHEAD => Self::Other,
            // HTTP/2's control frames, such as the acknowledgement of a ping.
            [0, 0, _, 3..=8, 0 | 1, 0, ..] => Self::Other,
            // A stored function can write.
            _ if has_any(&["SELECT "]) && !has_any(&["FROM"]) && !has_any(&WRITES) => Self::Other,
            _ if has_any(&READS) && !has_any(&WRITES) => Self::Read,
            // PostgreSQL's Close.
            [b'C', 0, ..] => Self::Other,
            _ if bytes.len() < STATEMENT_BYTES_MIN && bytes.contains(&0) => Self::Other,
            _ => Self::Write,
        })
    }
}
