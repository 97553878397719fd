//! Reads an RDB, the snapshot of a server, as a stream: versions 9 to 11 of Redis and Valkey, 80 and 81
//! of Valkey 9, and later ones of Redis as far as they have the same types.
//!
//! Values are never decoded. The reader only finds where each ends, because `RESTORE` takes the
//! same bytes. It allocates only for bytes that have arrived, whatever a length says.

mod error;
mod input;
mod value;

use std::io::{BufRead, Write};

use crc_fast::CrcAlgorithm::Crc64Redis;
pub use error::RdbError;
use error::Result;
use input::Input;

use crate::model::Version;

/// The last version that Redis and Valkey have in common.
const COMMON_VERSION: u16 = 11;
/// The last type of value of that version.
const LAST_COMMON_TYPE: u8 = 21;
/// The version of Valkey 9.0, which adds hashes with expiring fields.
const VALKEY_VERSION: u16 = 80;
/// The version of Valkey 9.2, which adds path hashes.
const NEWEST_VERSION: u16 = 81;
/// The newest release of Valkey whose format this reader knows, as a replica announces it.
pub const KNOWN_RELEASE: Version = Version::new(9, 2, 0);
/// The byte before a length of 8 bytes.
const LENGTH_OF_64_BITS: u8 = 0x81;
/// How many characters of a key a message shows.
const SHOWN: usize = 80;

/// One item of an RDB.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Entry {
    /// The text of a function library.
    Library(Vec<u8>),
    /// A key. [`Reader::read_value`] returns its value.
    Key(Key),
    /// Data of a module that belongs to no key, such as search indexes, by the name of its type.
    ModuleData(String),
}

/// A key without its value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Key {
    /// Its name.
    pub name: Vec<u8>,
    /// The number of its database.
    pub database: u64,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
    /// The seconds since its last use, under an LRU policy.
    pub idle_seconds: Option<u64>,
    /// Its counter of uses, under an LFU policy.
    pub frequency: Option<u8>,
    /// The name of its type, such as `ReJSON-RL`, if that is of a module.
    pub module_type: Option<String>,
}

/// Returns the start of a key's name for a message, in quotes and with escapes.
pub fn quoted_key(name: &[u8]) -> String {
    let start = name.get(..SHOWN).unwrap_or(name);
    format!("\"{}{}\"", start.escape_ascii(), if name.len() > SHOWN { "…" } else { "" })
}

/// Refuses a version of the RDB that this reader does not know.
pub fn check_version(version: u16) -> Result<()> {
    if (9..=NEWEST_VERSION).contains(&version) {
        return Ok(());
    }
    Err(RdbError::Unsupported(format!(
        "the snapshot has RDB version {version}, and this release of the operator reads 9 to {NEWEST_VERSION}"
    )))
}

/// Returns a warning about a release of Valkey that is newer than [`KNOWN_RELEASE`]. Such a server writes
/// the known format, but breaks off at the first key that does not fit into it.
pub fn unknown_release_warning(version: Version) -> Option<String> {
    let ((major, minor), (known_major, known_minor)) = (version.line(), KNOWN_RELEASE.line());
    (version.line() > KNOWN_RELEASE.line()).then(|| {
        format!(
            "this operator reads the snapshots of Valkey up to {known_major}.{known_minor}, so one key of a type that \
             is new in Valkey {major}.{minor} makes every snapshot fail; upgrade the operator"
        )
    })
}

/// Returns the oldest version that has a type of Valkey.
fn first_version_with(kind: u8) -> u16 {
    match kind {
        ..=LAST_COMMON_TYPE => COMMON_VERSION,
        value::EXPIRING_HASH => VALKEY_VERSION,
        _ => NEWEST_VERSION,
    }
}

/// Reads the entries of one RDB, and not a byte beyond its end. Everything that it has read is
/// also written to `W`.
pub struct Reader<R, W> {
    input: Input<R, W>,
    version: u16,
    database: u64,
    stream_database: u64,
    /// The value that comes next, if the last entry was a key.
    unread: Option<Unread>,
}

/// What is known of a value before it is read.
struct Unread {
    kind: u8,
    /// Its place in the RDB.
    start: u64,
    /// The id with which the value of a module begins, which was read with the key.
    module_id: Option<u64>,
}

impl<R: BufRead, W: Write> Reader<R, W> {
    /// Reads the header.
    pub fn new(stream: R, copy: W) -> Result<Self> {
        let mut input = Input::new(stream, copy);
        let header = input.array::<9>()?;
        let digits = header.strip_prefix(b"REDIS").or(header.strip_prefix(b"VALKEY"));
        let version = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
        let version = version.ok_or(RdbError::Damaged("it does not begin with REDIS or VALKEY"))?;
        check_version(version)?;
        Ok(Self { input, version, database: 0, stream_database: 0, unread: None })
    }

    /// Returns the version in the header.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Returns the database that the replication stream had selected at the time of the snapshot. It is known
    /// from the first entry on.
    pub fn stream_database(&self) -> u64 {
        self.stream_database
    }

    /// Returns the next entry; `None` once at the end, after the checksum was compared.
    pub fn next_entry(&mut self) -> Result<Option<Entry>> {
        self.skip_value()?;
        let (input, mut key) = (&mut self.input, Key::default());
        loop {
            match input.byte()? {
                // A server sends these only to a replica that has declared that it can apply them.
                242 if self.version >= NEWEST_VERSION => {
                    return Err(RdbError::Unsupported(
                        "the snapshot has the inline commands of a forkless full sync, which cannot be loaded; save it \
                         again with BGSAVE"
                            .to_owned(),
                    ));
                }
                // The slots of a migration into the node.
                243 if self.version >= VALKEY_VERSION => {
                    input.skip_string()?;
                    (0..input.length()?).try_for_each(|_| input.skip_lengths(2))?;
                }
                // The size of a slot.
                244 => input.skip_lengths(3)?,
                245 => return Ok(Some(Entry::Library(input.string()?))),
                247 => {
                    let name = value::module_type_name(input.length()?);
                    // The first value only says whether this comes before or after the keys.
                    if value::skip_module_values(input)? > 1 {
                        return Ok(Some(Entry::ModuleData(name)));
                    }
                }
                248 => key.idle_seconds = Some(input.length()?),
                249 => key.frequency = Some(input.byte()?),
                // A property of the server.
                250 if input.string()? == b"repl-stream-db" => {
                    let number = String::from_utf8(input.string()?).ok().and_then(|text| text.parse().ok());
                    self.stream_database = number.unwrap_or(0);
                }
                250 => input.skip_string()?,
                // The size of a database.
                251 => input.skip_lengths(2)?,
                252 => key.expires_ms = Some(i64::from_le_bytes(input.array()?)),
                253 => key.expires_ms = Some(i64::from(i32::from_le_bytes(input.array()?)) * 1000),
                254 => self.database = input.length()?,
                255 => return input.finish().map(|()| None),
                kind => {
                    (key.name, key.database) = (input.string()?, self.database);
                    self.check_type(kind, &key)?;
                    let start = self.input.position();
                    let module_id = (kind == value::MODULE).then(|| self.input.length()).transpose()?;
                    key.module_type = module_id.map(value::module_type_name);
                    self.unread = Some(Unread { kind, start, module_id });
                    return Ok(Some(Entry::Key(key)));
                }
            }
        }
    }

    fn check_type(&self, kind: u8, key: &Key) -> Result<()> {
        if value::is_known(kind) && (kind <= LAST_COMMON_TYPE || self.version >= first_version_with(kind)) {
            return Ok(());
        }
        Err(RdbError::Unsupported(format!(
            "the key {} has type {kind} of RDB version {}, which Valkey cannot load (in Redis 7.4 and newer: a hash \
             with expiring fields, or a stream); copy it in another way, and delete it from the source",
            quoted_key(&key.name),
            self.version
        )))
    }

    /// Passes over the value of the last key, and returns its size in bytes.
    pub fn skip_value(&mut self) -> Result<u64> {
        let Some(Unread { kind, start, .. }) = self.unread.take() else { return Ok(0) };
        value::skip_value(&mut self.input, kind)?;
        Ok(self.input.position() - start)
    }

    /// Replaces `payload` with the value of the last key, as `RESTORE` takes it.
    pub fn read_value(&mut self, payload: &mut Vec<u8>) -> Result<()> {
        let Unread { kind, module_id, .. } =
            self.unread.take().ok_or(RdbError::Damaged("there is no value to read"))?;
        payload.clear();
        payload.push(kind);
        if let Some(id) = module_id {
            payload.push(LENGTH_OF_64_BITS);
            payload.extend(id.to_be_bytes());
        }
        self.input.capture(payload, |input| value::skip_value(input, kind))?;
        seal_payload(payload, first_version_with(kind));
        Ok(())
    }
}

/// Appends the version and the checksum to a type and a value.
fn seal_payload(payload: &mut Vec<u8>, version: u16) {
    payload.extend(version.to_le_bytes());
    payload.extend(crc_fast::checksum(Crc64Redis, payload).to_le_bytes());
}

/// Gives the payload of a `RESTORE` from another server the oldest version that has its type.
/// Valkey refuses the versions of Redis 7.4 and newer, although most types are the same.
pub fn with_common_version(mut payload: Vec<u8>) -> Vec<u8> {
    const FOOTER: usize = 10;
    if payload.len() > FOOTER && payload.first().is_some_and(|kind| *kind <= LAST_COMMON_TYPE) {
        payload.truncate(payload.len() - FOOTER);
        seal_payload(&mut payload, COMMON_VERSION);
    }
    payload
}

#[cfg(test)]
mod tests;
