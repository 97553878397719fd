//! A streaming reader for RDB snapshots. It supports Redis up to 8.8, Valkey up to 9.2, and later Redis
//! versions as long as the snapshot contains no new types.
//!
//! Most values are not decoded. The reader only finds where each value ends, because `RESTORE` accepts
//! the same encoding. It allocates memory only for bytes actually received, and never trusts a declared
//! length.

mod convert;
mod error;
mod input;
mod listpack;
mod payload;
mod types;
mod value;

use std::io::{BufRead, Write};
use std::str::FromStr;

pub use error::RdbError;
use error::Result;
use input::{Input, write_length};
pub use payload::{
    convert_libraries, convert_payload, first_release_with, has_expiring_fields, is_empty_collection,
    libraries_in,
};
use types::{MODULE, NEWEST_VERSION, VALKEY_VERSION, ValueType};

use crate::model::{Advice, Version};

/// The first RDB version with a trailing checksum.
const CHECKSUM_VERSION: u16 = 5;
/// The newest Valkey release whose format this reader supports. It is announced when connecting as a
/// replica.
pub const KNOWN_RELEASE: Version = Version::new(9, 2, 0);
/// Each RDB item starts with a byte that is either a value type or an opcode. No known release has a value type
/// of this number or higher.
const FIRST_OPCODE: u8 = 37;
/// How many bytes of a key name are shown in messages.
const MAX_SHOWN_BYTES: usize = 80;

const INLINE_COMMANDS_ERROR: &str = "the snapshot contains inline commands from a forkless full sync, which \
    cannot be loaded; save it again with BGSAVE";
const HASH_TEMPLATES_ERROR: &str = "the snapshot contains Redis 8.10 hash templates, which this operator release \
    cannot read; copy the data with a tool that uses SCAN";
const EARLY_FUNCTIONS_ERROR: &str = "the snapshot contains functions in the Redis 7.0 release candidate format, \
    which Valkey cannot load; run FUNCTION FLUSH on the source and save it again";

/// One item of an RDB.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Entry {
    /// The source code of a function library.
    Library(Vec<u8>),
    /// A key. [`Reader::read_value`] returns its value. It is boxed because the release build, which is optimised for
    /// size, copies large structs slowly.
    Key(Box<Key>),
    /// Auxiliary module data that belongs to no key, such as search indexes. Contains the module type
    /// name.
    ModuleData(String),
}

/// A key without its value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Key {
    /// The key name.
    pub name: Vec<u8>,
    /// The database index.
    pub database: u64,
    /// The expiry time, in Unix milliseconds.
    pub expires_ms: Option<i64>,
    /// The idle time in seconds, under an LRU policy.
    pub idle_seconds: Option<u64>,
    /// The access frequency counter, under an LFU policy.
    pub frequency: Option<u8>,
    /// The type name for a module value, such as `ReJSON-RL`.
    pub module_type: Option<String>,
    /// Describes the type if Valkey has no equivalent. Such a value can only be skipped.
    pub foreign_type: Option<&'static str>,
    /// Whether a Redis module attached metadata to the key. The metadata is dropped.
    pub has_metadata: bool,
}

/// Server metadata from the auxiliary fields at the start of an RDB.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Properties {
    /// The database selected in the replication stream.
    pub stream_database: u64,
    /// The server's allocated memory, in bytes.
    pub used_memory: Option<u64>,
    /// The server's version, if it is Valkey.
    pub valkey_version: Option<Version>,
    /// Whether the RDB is the base of an append-only file, so later writes are in other files.
    pub is_base_of_aof: bool,
}

/// Truncates, escapes and quotes a key name for use in a message.
pub fn quoted_key(name: &[u8]) -> String {
    let prefix = name.get(..MAX_SHOWN_BYTES).unwrap_or(name);
    format!("\"{}{}\"", prefix.escape_ascii(), if name.len() > MAX_SHOWN_BYTES { "…" } else { "" })
}

/// Rejects RDB versions that this reader does not support.
pub fn check_version(version: u16) -> Result<()> {
    if (1..=NEWEST_VERSION).contains(&version) {
        return Ok(());
    }
    Err(RdbError::Unsupported(format!(
        "the snapshot has RDB version {version}, but this operator release only reads 1 to {NEWEST_VERSION}"
    )))
}

/// Returns a warning if the Valkey release is newer than [`KNOWN_RELEASE`]. Such a server falls back to
/// the older format, but aborts at the first key that the format cannot represent.
pub fn unknown_release_warning(version: Version) -> Option<Advice> {
    let ((major, minor), (known_major, known_minor)) = (version.line(), KNOWN_RELEASE.line());
    (version.line() > KNOWN_RELEASE.line()).then(|| {
        let problem = format!(
            "this operator reads snapshots up to Valkey {known_major}.{known_minor}, so a single key of a \
             type introduced in Valkey {major}.{minor} makes every snapshot fail"
        );
        Advice::new(problem, "upgrade the operator")
    })
}

/// Reads the entries of one RDB without consuming any bytes past its end. Everything read is also
/// copied to `W`.
pub struct Reader<R, W> {
    input: Input<R, W>,
    version: u16,
    database: u64,
    properties: Properties,
    /// The value that comes next, if the last entry was a key.
    pending_value: Option<PendingValue>,
}

/// A value whose key has been read, but whose contents have not.
struct PendingValue {
    /// The value's type byte in the RDB.
    number: u8,
    kind: ValueType,
    /// The value's offset in the RDB.
    start: u64,
    /// For a module value, the leading module type ID, which was already read with the key.
    module_id: Option<u64>,
}

impl<R: BufRead, W: Write> Reader<R, W> {
    /// Reads the header.
    pub fn new(stream: R, copy: W) -> Result<Self> {
        let mut input = Input::new(stream, copy);
        let header = input.array::<9>()?;
        let digits = header.strip_prefix(b"REDIS").or(header.strip_prefix(b"VALKEY"));
        let version = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
        let version = version.ok_or(RdbError::Damaged("it does not start with REDIS or VALKEY"))?;
        check_version(version)?;
        Ok(Self { input, version, database: 0, properties: Properties::default(), pending_value: None })
    }

    /// Returns the version in the header.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Returns the server metadata, which is available once the first entry has been read.
    pub fn properties(&self) -> Properties {
        self.properties
    }

    /// Returns the next entry. At the end, verifies the checksum and returns `None`; do not call it
    /// again after that.
    pub fn next_entry(&mut self) -> Result<Option<Entry>> {
        self.skip_value()?;
        let (input, mut key) = (&mut self.input, Box::<Key>::default());
        let is_valkey = self.version >= VALKEY_VERSION;
        loop {
            match input.byte()? {
                // Redis Enterprise with tiered storage writes this and one length before each key.
                107 => input.skip_lengths(1)?,
                // A Redis flag that exempts the next key from eviction. Valkey has no equivalent.
                241 if !is_valkey => {}
                // Inline commands, which a server only sends to replicas that declare support for them.
                242 if is_valkey => return Err(RdbError::Unsupported(INLINE_COMMANDS_ERROR.to_owned())),
                242 => return Err(RdbError::Unsupported(HASH_TEMPLATES_ERROR.to_owned())),
                // The slot ranges of an incoming migration.
                243 if is_valkey => {
                    input.skip_string()?;
                    value::skip_items(input, |input| input.skip_lengths(2))?;
                }
                // Module metadata for the next key. Each item starts with a 4-byte ID.
                243 => {
                    value::skip_items(input, |input| {
                        input.skip(4).and_then(|()| value::skip_module_values(input).map(drop))
                    })?;
                    key.has_metadata = true;
                }
                // The size of a slot.
                244 => input.skip_lengths(3)?,
                245 => return Ok(Some(Entry::Library(input.string()?))),
                246 => return Err(RdbError::Unsupported(EARLY_FUNCTIONS_ERROR.to_owned())),
                // Auxiliary module data.
                247 => {
                    let name = value::module_type_name(input.length()?);
                    // The first value only says whether this block comes before or after the keys, so there is real
                    // data only if more values follow.
                    if value::skip_module_values(input)? > 1 {
                        return Ok(Some(Entry::ModuleData(name)));
                    }
                }
                248 => key.idle_seconds = Some(input.length()?),
                249 => key.frequency = Some(input.byte()?),
                // An auxiliary field: a name and a value.
                250 => match input.string()?.as_slice() {
                    b"repl-stream-db" => {
                        self.properties.stream_database = parse_property(input)?.unwrap_or(0);
                    }
                    b"aof-base" => self.properties.is_base_of_aof = parse_property(input)? == Some(1_u8),
                    b"used-mem" => self.properties.used_memory = parse_property(input)?,
                    b"valkey-ver" => self.properties.valkey_version = parse_property(input)?,
                    _ => input.skip_string()?,
                },
                // The size of a database.
                251 => input.skip_lengths(2)?,
                252 => key.expires_ms = Some(i64::from_le_bytes(input.array()?)),
                253 => key.expires_ms = Some(i64::from(i32::from_le_bytes(input.array()?)) * 1000),
                254 => self.database = input.length()?,
                255 => return input.finish(self.version >= CHECKSUM_VERSION).map(|()| None),
                // An unknown opcode may not be followed by a key name. Reading one anyway could misreport the
                // snapshot as truncated.
                opcode @ FIRST_OPCODE.. => {
                    return Err(RdbError::Unsupported(format!(
                        "the snapshot contains the unknown opcode {opcode}; copy the data with a tool that uses SCAN"
                    )));
                }
                number => return self.read_key(number, key).map(|key| Some(Entry::Key(key))),
            }
        }
    }

    /// Reads the rest of a key whose value has the given type number.
    fn read_key(&mut self, number: u8, mut key: Box<Key>) -> Result<Box<Key>> {
        (key.name, key.database) = (self.input.string()?, self.database);
        let kind = ValueType::of(number, self.version).map_err(|description| {
            RdbError::Unsupported(format!(
                "the key {} is {description} (type {number} of RDB version {}), which this operator release can \
                 neither load nor skip; copy the data with a tool that uses SCAN",
                quoted_key(&key.name),
                self.version
            ))
        })?;
        let start = self.input.position();
        let module_id = if number == MODULE { Some(self.input.length()?) } else { None };
        key.module_type = module_id.map(value::module_type_name);
        key.foreign_type = (kind == ValueType::RedisArray).then_some(payload::REDIS_ARRAY);
        self.pending_value = Some(PendingValue { number, kind, start, module_id });
        Ok(key)
    }

    /// Skips the last key's value, and returns its size in bytes.
    pub fn skip_value(&mut self) -> Result<u64> {
        let Some(PendingValue { kind, start, .. }) = self.pending_value.take() else { return Ok(0) };
        value::skip_value(&mut self.input, kind)?;
        Ok(self.input.position() - start)
    }

    /// Overwrites `payload` with the last key's value, in Valkey's `RESTORE` format.
    pub fn read_value(&mut self, payload: &mut Vec<u8>) -> Result<()> {
        let PendingValue { number, kind, module_id, .. } =
            self.pending_value.take().ok_or(RdbError::Damaged("there is no value to read"))?;
        payload.clear();
        payload.push(number);
        if let Some(id) = module_id {
            write_length(payload, id);
        }
        self.input.capture(payload, |input| value::skip_value(input, kind))?;
        payload::finish_payload(payload, kind)
    }

    /// Returns the number of bytes that were read.
    pub fn position(&self) -> u64 {
        self.input.position()
    }
}

/// Reads the value of a property; `None` if it is malformed.
fn parse_property<T: FromStr, R: BufRead, W: Write>(input: &mut Input<R, W>) -> Result<Option<T>> {
    Ok(String::from_utf8(input.string()?).ok().and_then(|text| text.parse().ok()))
}

#[cfg(test)]
mod tests;
