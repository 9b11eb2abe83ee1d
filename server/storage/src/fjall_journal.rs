//! Bounds the part of fjall's journal that a start has to read.
//!
//! fjall replaces its journal only at 64 MB, and after a crash it decodes all of it, even the batches that are long since in
//! tables. That takes seconds. The store therefore writes a *mark* into the journal every few megabytes, flushes both memtables,
//! and then notes the mark in a file. Before fjall opens the database, [`trim`] drops everything that precedes the noted mark.
//!
//! A mark is a batch that deletes a random key. If the note is lost or damaged, or the journal does not have the expected layout,
//! nothing is dropped.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::fs_util::{FileLock, copy_sparse_from, sync_dir};

/// Bytes of rows between two marks.
pub(super) const MARK_INTERVAL_BYTES: u64 = 4 << 20;
/// File with the key of the last mark whose preceding batches are all in tables.
const NOTE: &str = "flushed-mark";
/// The file that fjall locks while the database is open.
const LOCK: &str = "lock";
/// Offset of the key in a mark: the header of the batch, and that of its item.
const KEY_OFFSET: u64 = 13 + 21;
/// The end of the preceding batch, and the start of a batch with one item.
const BATCH_BOUNDARY: &[u8; 9] = b"FJL\x03\x01\x01\0\0\0";
const TRAILER_BYTES: u64 = 4;

/// The key of a mark. No client can guess it, so no value can imitate a mark.
pub(super) type Mark = [u8; 24];

/// Records that all batches before `mark` are in tables. Needs no fsync, because an older mark is valid too.
pub(super) fn note_flushed(state: &Path, mark: &Mark) -> io::Result<()> {
    fs::write(state.join(NOTE), mark)
}

/// Parses a journal's number from its file name.
pub(super) fn journal_number(name: &OsStr) -> Option<u64> {
    name.to_str()?.strip_suffix(".jnl")?.parse().ok()
}

/// Drops the batches before the noted mark, unless the database is open. A crash leaves each journal whole or trimmed.
pub(super) fn trim(state: &Path) -> io::Result<()> {
    let note = fs::read(state.join(NOTE)).ok();
    let Some(mark) = note.and_then(|note| Mark::try_from(note).ok()) else {
        return Ok(());
    };
    let Some(_lock) = FileLock::try_new(File::open(state.join(LOCK))?)? else {
        return Ok(());
    };
    let mut numbers = Vec::new();
    for entry in fs::read_dir(state)? {
        numbers.extend(journal_number(&entry?.file_name()));
    }
    numbers.sort_unstable();
    let path = |number: u64| state.join(format!("{number}.jnl"));
    while let Some(number) = numbers.pop() {
        let journal = File::open(path(number))?;
        let Some(start) = find(&journal, &mark)? else {
            continue;
        };
        numbers
            .into_iter()
            .map(path)
            .try_for_each(fs::remove_file)?;
        if start > 0 {
            let trimmed = state.join("journal.new");
            copy_sparse_from(&journal, start, &trimmed)
                .and_then(|file| file.sync_all())
                .inspect_err(|_| drop(fs::remove_file(&trimmed)))?;
            fs::rename(trimmed, path(number))?;
        }
        return sync_dir(state);
    }
    Ok(())
}

/// Returns the offset at which the batch of `mark` starts.
fn find(journal: &File, mark: &Mark) -> io::Result<Option<u64>> {
    let mut reader = BufReader::with_capacity(1 << 20, journal);
    let (mut position, mut key) = (0, Mark::default());
    loop {
        position += match reader.skip_until(mark[0])? {
            0 => return Ok(None),
            skipped => skipped as u64,
        };
        let rest = &mark[1..];
        let buffered = &reader.buffer()[..rest.len().min(reader.buffer().len())];
        if rest.starts_with(buffered)
            && journal.read_exact_at(&mut key, position - 1).is_ok()
            && key == *mark
        {
            break;
        }
    }
    let start = (position - 1).checked_sub(KEY_OFFSET);
    let Some(trailer) = start.and_then(|start| start.checked_sub(TRAILER_BYTES)) else {
        return Ok(start.filter(|start| *start == 0));
    };
    let mut boundary = [0; BATCH_BOUNDARY.len()];
    journal.read_exact_at(&mut boundary, trailer)?;
    Ok(start.filter(|_| boundary == *BATCH_BOUNDARY))
}
