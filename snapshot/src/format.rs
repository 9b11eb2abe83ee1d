//! The on-disk format of bbolt. Integers are little-endian.

/// Size of a page header: page ID, flags, element count and overflow page count.
pub const HEADER: usize = 16;
/// Size of a branch or leaf element.
pub const ELEMENT: usize = 16;
/// Page size of written files. The reader also accepts other sizes.
pub const PAGE: usize = 4096;
/// Size of the SHA-256 checksum that follows the database.
pub const DIGEST: usize = 32;

/// Page flags.
pub const BRANCH: u16 = 0x01;
pub const LEAF: u16 = 0x02;
const META: u16 = 0x04;
/// Flag of a leaf element whose value is a bucket.
pub const IS_BUCKET: u32 = 0x01;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// Freelist page ID that means the freelist is not stored.
const NO_FREELIST: u64 = u64::MAX;

/// The contents of a meta page. The first two pages of a database are meta pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    /// Page size in bytes.
    pub page_size: u32,
    /// Root page of the bucket tree.
    pub root: u64,
    /// The high-water mark: one past the last page ID.
    pub end: u64,
    /// Transaction ID. If both meta pages are valid, the one with the higher ID wins.
    pub transaction: u64,
}

impl Meta {
    /// Encodes the meta page with page ID `id`.
    pub fn encode(&self, id: u64) -> [u8; PAGE] {
        let mut page = [0; PAGE];
        page[..HEADER].copy_from_slice(&header(id, META, 0, 0));
        let mut at = HEADER;
        let mut put = |bytes: &[u8]| {
            page[at..at + bytes.len()].copy_from_slice(bytes);
            at += bytes.len();
        };
        put(&MAGIC.to_le_bytes());
        put(&VERSION.to_le_bytes());
        put(&self.page_size.to_le_bytes());
        put(&0_u32.to_le_bytes());
        put(&self.root.to_le_bytes());
        put(&0_u64.to_le_bytes());
        put(&NO_FREELIST.to_le_bytes());
        put(&self.end.to_le_bytes());
        put(&self.transaction.to_le_bytes());
        let sum = fnv(&page[HEADER..72]);
        page[72..80].copy_from_slice(&sum.to_le_bytes());
        page
    }

    /// Decodes the first 80 bytes of a meta page. Returns `None` if they are invalid.
    pub fn decode(page: &[u8; 80]) -> Option<Self> {
        let is_valid = u32_at(page, 16) == MAGIC
            && u32_at(page, 20) == VERSION
            && u64_at(page, 72) == fnv(&page[HEADER..72]);
        let meta = Self {
            page_size: u32_at(page, 24),
            root: u64_at(page, 32),
            end: u64_at(page, 56),
            transaction: u64_at(page, 64),
        };
        let is_size = meta.page_size.is_power_of_two() && meta.page_size >= 512;
        (is_valid && is_size).then_some(meta)
    }
}

/// Encodes a page header.
pub fn header(id: u64, flags: u16, count: u16, overflow: u32) -> [u8; HEADER] {
    let mut header = [0; HEADER];
    header[..8].copy_from_slice(&id.to_le_bytes());
    header[8..10].copy_from_slice(&flags.to_le_bytes());
    header[10..12].copy_from_slice(&count.to_le_bytes());
    header[12..].copy_from_slice(&overflow.to_le_bytes());
    header
}

/// # Panics
/// If `bytes` is too short.
pub fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

/// # Panics
/// If `bytes` is too short.
pub fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from(u16_at(bytes, at)) | u32::from(u16_at(bytes, at + 2)) << 16
}

/// # Panics
/// If `bytes` is too short.
pub fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}

/// FNV-1a.
fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}
