//! Suggests the field that a client meant by an unknown name.

use prost_reflect::{FieldDescriptor, MessageDescriptor};

/// Fields, and their names in other job queues or in `batonctl`. All are [folded](fold).
#[rustfmt::skip]
const SYNONYMS: &[(&str, &[&str])] = &[
    ("text", &["payload", "body", "content", "message", "args", "value", "result", "output", "job"]),
    ("key", &["unique", "uniquekey", "dedup", "dedupkey", "idempotencykey", "jobid", "id"]),
    ("attempts", &["maxattempts", "retries", "maxretries", "retry"]),
    ("most", &["max", "limit", "count", "batch"]),
    ("timelimitms", &["visibilitytimeout", "visibilitytimeoutms"]),
    ("waitms", &["timeout", "timeoutms"]),
    ("periodms", &["per", "interval", "window"]),
    ("fencingtoken", &["token"]),
    ("timezone", &["tz"]),
    ("jobs", &["items", "messages"]),
    ("queue", &["name"]),
    ("limiter", &["name"]),
    ("once", &["name", "task"]),
];

/// Minimum Jaro-Winkler similarity of a typo to its field.
const SIMILARITY_MIN: f64 = 0.85;
/// Longer names resemble no field.
const NAME_MAX: usize = 64;

/// Returns the field of `message` that is closest to the unknown `name`, if one is close and no other is as close.
pub(super) fn closest(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    if name.len() > NAME_MAX {
        return None;
    }
    let name = fold(name);
    let similarity = |field: &FieldDescriptor| {
        let field = fold(field.name());
        let is_synonym = |(of, names): &(&str, &[&str])| *of == field && names.contains(&&*name);
        match SYNONYMS.iter().any(is_synonym) {
            true => 1.0,
            false => strsim::jaro_winkler(&field, &name),
        }
    };
    let scored = message.fields().map(|field| (similarity(&field), field));
    let close = scored.filter(|(similarity, _)| *similarity >= SIMILARITY_MIN);
    let mut close: Vec<_> = close.collect();
    close.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    let (best, field) = close.pop()?;
    close
        .iter()
        .all(|(other, _)| *other < best)
        .then_some(field)
}

/// Removes the differences between snake case, camel case and kebab case.
fn fold(name: &str) -> String {
    name.replace(['_', '-'], "").to_ascii_lowercase()
}
