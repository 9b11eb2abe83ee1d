//! A simulated [`Disk`] with fault injection, which loses unsynced writes in a crash.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Disk, DiskFile};

/// The unit that a disk writes atomically.
const SECTOR: u64 = 512;

/// An in-memory directory. Clones share the same directory.
///
/// Reads see every write immediately. [`crash`](Self::crash) decides, sector by sector, which unsynced writes reached the disk.
/// The outcome is deterministic for a given seed and sequence of calls.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    /// Epoch of the simulated process that this handle is attached to. Calls fail in any other epoch.
    process: Option<u64>,
}

struct State {
    rng: StdRng,
    files: BTreeMap<u64, Inode>,
    /// Current directory entries.
    names: BTreeMap<String, u64>,
    /// Directory entries as of the last directory sync.
    durable_names: BTreeMap<String, u64>,
    /// Directory operations since the last directory sync.
    dir_ops: Vec<DirOp>,
    next_inode: u64,
    /// Incremented by each crash or process exit, which invalidates all open files.
    epoch: u64,
    syncs_until_error: Option<u64>,
    writes_until_error: Option<u64>,
    capacity: Option<u64>,
    lies: bool,
}

#[derive(Clone, Default)]
struct Inode {
    now: Vec<u8>,
    durable: Vec<u8>,
    /// Changes since the last sync.
    pending: Vec<Change>,
}

#[derive(Clone)]
enum Change {
    Write { offset: u64, bytes: Vec<u8> },
    SetLen(u64),
}

#[derive(Clone)]
enum DirOp {
    Link(String, u64),
    Unlink(String),
    Rename(String, String),
}

impl SimDisk {
    /// Creates an empty directory.
    pub fn new(seed: u64) -> Self {
        Self {
            state: Arc::new(Mutex::new(State {
                rng: StdRng::seed_from_u64(seed),
                files: BTreeMap::new(),
                names: BTreeMap::new(),
                durable_names: BTreeMap::new(),
                dir_ops: Vec::new(),
                next_inode: 0,
                epoch: 0,
                syncs_until_error: None,
                writes_until_error: None,
                capacity: None,
                lies: false,
            })),
            process: None,
        }
    }

    /// Simulates a power failure. All, none or a random subset of the unsynced sectors survive, along with a prefix of the
    /// unsynced directory operations. Calls on open files fail from now on.
    pub fn crash(&self) {
        let (mut rng, dir_ops) = {
            let mut state = self.state.lock();
            (
                StdRng::seed_from_u64(state.rng.random()),
                state.dir_ops.len(),
            )
        };
        let mode = rng.random_range(0..4);
        let mut choose = |changes: usize| match mode {
            0 => changes,
            1 => 0,
            _ => rng.random_range(0..=changes),
        };
        let dir_ops = choose(dir_ops);
        self.crash_as(dir_ops, &mut |_, _, changes| choose(changes));
    }

    /// Returns a handle for a newly started simulated process. Its calls fail once [`crash`](Self::crash) or
    /// [`abandon`](Self::abandon) has ended that process.
    #[must_use]
    pub fn attach(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            process: Some(self.state.lock().epoch),
        }
    }

    /// Simulates a process exit. The process's writes are kept, and its further calls fail.
    pub fn abandon(&self) {
        self.state.lock().epoch += 1;
    }

    /// Simulates a power failure that keeps only the unsynced sectors that `keeps` selects by file name and sector number.
    /// Unsynced directory operations are lost.
    pub fn crash_keeping(&self, mut keeps: impl FnMut(&str, u64) -> bool) {
        self.crash_as(0, &mut |name, sector, changes| {
            if keeps(name, sector) { changes } else { 0 }
        });
    }

    /// Simulates a power failure. Given a file name, a sector and the number of unsynced changes, `choose` returns how many of
    /// them reached that sector.
    fn crash_as(&self, dir_ops: usize, choose: &mut dyn FnMut(&str, u64, usize) -> usize) {
        let mut state = self.state.lock();
        let state = &mut *state;
        for (name, inode) in &state.names {
            if let Some(file) = state.files.get_mut(inode) {
                file.settle(&mut |sector, changes| choose(name, sector, changes));
            }
        }
        let ops: Vec<_> = state.dir_ops.drain(..).take(dir_ops).collect();
        for op in ops {
            op.apply(&mut state.durable_names);
        }
        state.names = state.durable_names.clone();
        state.drop_orphans();
        for file in state.files.values_mut() {
            file.pending.clear();
            file.now.clone_from(&file.durable);
        }
        state.epoch += 1;
        state.syncs_until_error = None;
        state.writes_until_error = None;
    }

    /// Makes the `nth` sync from now (counting from 1) fail and lose a random part of the unsynced data. Later syncs do not
    /// recover that data.
    pub fn fail_sync(&self, nth: u64) {
        self.state.lock().syncs_until_error = Some(nth);
    }

    /// Makes the `nth` write from now (counting from 1) fail.
    pub fn fail_write(&self, nth: u64) {
        self.state.lock().writes_until_error = Some(nth);
    }

    /// Cancels the pending write and sync failures.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.syncs_until_error = None;
        state.writes_until_error = None;
    }

    /// Permanently erases all files.
    pub fn wipe(&self) {
        let mut state = self.state.lock();
        state.epoch += 1;
        state.files.clear();
        state.names.clear();
        state.durable_names.clear();
        state.dir_ops.clear();
    }

    /// Returns the number of changes that a crash could lose.
    pub fn unsynced(&self) -> usize {
        let state = self.state.lock();
        let of_files = state.files.values().map(|file| file.pending.len());
        of_files.sum::<usize>() + state.dir_ops.len()
    }

    /// Sets the disk's capacity in bytes, or no limit if `None`. Overwrites of existing bytes always succeed.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// Returns the total size of all files in bytes.
    pub fn used(&self) -> u64 {
        self.state.lock().used()
    }

    /// Makes file syncs report success without persisting anything. This is a negative control that the checkers must detect.
    pub fn lie(&self) {
        self.state.lock().lies = true;
    }

    /// Returns an independent copy of the disk, including its unsynced changes.
    pub fn copy(&self) -> Self {
        let state = self.state.lock();
        let copy = Self::new(0);
        {
            let mut other = copy.state.lock();
            other.names = state.names.clone();
            other.durable_names = state.durable_names.clone();
            other.dir_ops = state.dir_ops.clone();
            other.next_inode = state.next_inode;
            other.files = state.files.clone();
        }
        copy
    }

    /// The sectors of `name` that a crash could lose or keep.
    pub fn unsynced_sectors(&self, name: &str) -> Vec<u64> {
        let state = self.state.lock();
        let file = state.names.get(name).and_then(|id| state.files.get(id));
        let mut sectors: Vec<u64> = file
            .into_iter()
            .flat_map(|file| &file.pending)
            .flat_map(|change| match change {
                Change::Write { offset, bytes } => {
                    offset / SECTOR..(offset + bytes.len() as u64).div_ceil(SECTOR)
                }
                Change::SetLen(_) => 0..0,
            })
            .collect();
        sectors.sort_unstable();
        sectors.dedup();
        sectors
    }

    /// Durably corrupts a file by applying `change` to its contents, unnoticed by its users.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn damage(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut state = self.state.lock();
        let inode = state.names[name];
        let file = state
            .files
            .get_mut(&inode)
            .expect("a directory entry refers to an existing file");
        change(&mut file.durable);
        file.now.clone_from(&file.durable);
    }

    /// Locks the state. Fails if the attached process has exited.
    fn lock_attached(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.state.lock();
        match self.process {
            Some(process) if process != state.epoch => Err(gone()),
            _ => Ok(state),
        }
    }
}

impl State {
    fn inode(&mut self, id: u64) -> io::Result<&mut Inode> {
        self.files.get_mut(&id).ok_or_else(not_found)
    }

    fn change_names(&mut self, op: DirOp) {
        op.clone().apply(&mut self.names);
        self.dir_ops.push(op);
    }

    /// Removes files that no directory entry refers to. The WAL never uses a file after unlinking it.
    fn drop_orphans(&mut self) {
        let Self {
            files,
            names,
            durable_names,
            dir_ops,
            ..
        } = self;
        files.retain(|id, _| {
            names
                .values()
                .chain(durable_names.values())
                .any(|inode| inode == id)
                || dir_ops
                    .iter()
                    .any(|op| matches!(op, DirOp::Link(_, inode) if inode == id))
        });
    }

    fn used(&self) -> u64 {
        self.files.values().map(|file| file.now.len() as u64).sum()
    }

    fn grow(&self, by: u64) -> io::Result<()> {
        match self.capacity {
            Some(capacity) if by > 0 && self.used() + by > capacity => Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "no space left on device",
            )),
            _ => Ok(()),
        }
    }
}

impl Inode {
    /// Moves the pending changes that reached the disk to `durable`, and drops the rest. Given a sector and the number of
    /// changes, `choose` returns how many reached that sector.
    fn settle(&mut self, choose: &mut dyn FnMut(u64, usize) -> usize) {
        let changes = self.pending.len();
        let mut chosen = BTreeMap::<u64, usize>::new();
        for (i, change) in self.pending.drain(..).enumerate() {
            match change {
                Change::SetLen(len) => {
                    if i < *chosen
                        .entry(u64::MAX)
                        .or_insert_with(|| choose(u64::MAX, changes))
                    {
                        self.durable.resize(len as usize, 0);
                    }
                }
                Change::Write { offset, bytes } => {
                    let end = offset + bytes.len() as u64;
                    let mut at = offset;
                    while at < end {
                        let sector = at / SECTOR;
                        let next = end.min((sector + 1) * SECTOR);
                        if i < *chosen
                            .entry(sector)
                            .or_insert_with(|| choose(sector, changes))
                        {
                            let piece = &bytes[(at - offset) as usize..(next - offset) as usize];
                            put(&mut self.durable, at, piece);
                        }
                        at = next;
                    }
                }
            }
        }
    }
}

impl DirOp {
    fn apply(self, names: &mut BTreeMap<String, u64>) {
        match self {
            Self::Link(name, inode) => {
                names.insert(name, inode);
            }
            Self::Unlink(name) => {
                names.remove(&name);
            }
            Self::Rename(from, to) => {
                if let Some(inode) = names.remove(&from) {
                    names.insert(to, inode);
                }
            }
        }
    }
}

impl Disk for SimDisk {
    type File = SimFile;

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.lock_attached()?.names.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<SimFile> {
        let state = self.lock_attached()?;
        let inode = *state.names.get(name).ok_or_else(not_found)?;
        Ok(SimFile {
            disk: Self {
                state: Arc::clone(&self.state),
                process: Some(state.epoch),
            },
            inode,
        })
    }

    fn create(&self, name: &str) -> io::Result<SimFile> {
        {
            let mut state = self.lock_attached()?;
            if state.names.contains_key(name) {
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, name));
            }
            state.next_inode += 1;
            let inode = state.next_inode;
            state.files.insert(inode, Inode::default());
            state.change_names(DirOp::Link(name.to_owned(), inode));
        }
        self.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.lock_attached()?;
        if !state.names.contains_key(from) {
            return Err(not_found());
        }
        state.change_names(DirOp::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.lock_attached()?;
        if !state.names.contains_key(name) {
            return Err(not_found());
        }
        state.change_names(DirOp::Unlink(name.to_owned()));
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut state = self.lock_attached()?;
        state.dir_ops.clear();
        state.durable_names = state.names.clone();
        state.drop_orphans();
        Ok(())
    }

    fn is_unlinked(&self, name: &str, file: &SimFile) -> bool {
        self.lock_attached()
            .is_ok_and(|state| state.names.get(name) != Some(&file.inode))
    }
}

/// A file of a [`SimDisk`].
pub struct SimFile {
    /// The disk, attached to the process that opened the file.
    disk: SimDisk,
    inode: u64,
}

impl SimFile {
    fn with<T>(&self, f: impl FnOnce(&mut Inode) -> io::Result<T>) -> io::Result<T> {
        f(self.disk.lock_attached()?.inode(self.inode)?)
    }
}

impl DiskFile for SimFile {
    fn len(&self) -> io::Result<u64> {
        self.with(|file| Ok(file.now.len() as u64))
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        self.with(|file| {
            let from = file
                .now
                .get(offset as usize..)
                .and_then(|rest| rest.get(..buf.len()))
                .ok_or(io::ErrorKind::UnexpectedEof)?;
            buf.copy_from_slice(from);
            Ok(())
        })
    }

    fn write_at(&mut self, offset: u64, buf: &[u8]) -> io::Result<()> {
        let mut state = self.disk.lock_attached()?;
        if tick(&mut state.writes_until_error) {
            return Err(io::Error::other("injected write error"));
        }
        let end = offset + buf.len() as u64;
        let len = state.inode(self.inode)?.now.len() as u64;
        state.grow(end.saturating_sub(len))?;
        let file = state.inode(self.inode)?;
        put(&mut file.now, offset, buf);
        file.pending.push(Change::Write {
            offset,
            bytes: buf.to_vec(),
        });
        Ok(())
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        let mut state = self.disk.lock_attached()?;
        let now = state.inode(self.inode)?.now.len() as u64;
        state.grow(len.saturating_sub(now))?;
        let file = state.inode(self.inode)?;
        file.now.resize(len as usize, 0);
        file.pending.push(Change::SetLen(len));
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut state = self.disk.lock_attached()?;
        if state.lies {
            return Ok(());
        }
        let fails = tick(&mut state.syncs_until_error);
        let mut rng = StdRng::seed_from_u64(if fails { state.rng.random() } else { 0 });
        let file = state.inode(self.inode)?;
        if fails {
            file.settle(&mut |_, changes| rng.random_range(0..=changes));
            return Err(io::Error::other("injected sync error"));
        }
        file.settle(&mut |_, changes| changes);
        Ok(())
    }
}

/// Decrements the counter and returns true when it reaches zero.
fn tick(counter: &mut Option<u64>) -> bool {
    if let Some(left) = counter {
        *left -= 1;
        if *left == 0 {
            *counter = None;
            return true;
        }
    }
    false
}

fn put(content: &mut Vec<u8>, offset: u64, bytes: &[u8]) {
    let end = offset as usize + bytes.len();
    if content.len() < end {
        content.resize(end, 0);
    }
    content[offset as usize..end].copy_from_slice(bytes);
}

fn gone() -> io::Error {
    io::Error::other("the simulated process has exited, or its machine has crashed")
}

fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}
