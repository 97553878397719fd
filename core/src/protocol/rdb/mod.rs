//! Reads an RDB, the snapshot of a server, as a stream: those of Redis up to 8.8 and of Valkey up to 9.2, and
//! later ones of Redis as far as they have the same types.
//!
//! Most values are not decoded. The reader only finds where each ends, because `RESTORE` takes the
//! same bytes. It allocates only for bytes that have arrived, whatever a length says.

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
pub use payload::{convert_libraries, convert_payload, first_release_with, is_empty_collection};
use types::{MODULE, NEWEST_VERSION, Type, VALKEY_VERSION};

use crate::model::Version;

/// The first version that ends with a checksum.
const CHECKSUM_VERSION: u16 = 5;
/// The newest release of Valkey whose format this reader knows, as a replica announces it.
pub const KNOWN_RELEASE: Version = Version::new(9, 2, 0);
/// The lowest number that is not a value type in any known release.
const FIRST_OPCODE: u8 = 37;
/// How many characters of a key a message shows.
const SHOWN: usize = 80;

const INLINE_COMMANDS: &str = "the snapshot contains inline commands from a forkless full sync, which \
    cannot be loaded; save it again with BGSAVE";
const HASH_TEMPLATES: &str = "the snapshot contains Redis 8.10 hash templates, which this operator release \
    cannot read; copy the data with a tool that uses SCAN";
const EARLY_FUNCTIONS: &str = "the snapshot contains functions in the Redis 7.0 release candidate format, \
    which Valkey cannot load; run FUNCTION FLUSH on the source and save it again";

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
    /// Describes its type if Valkey has nothing like it. Its value can then only be skipped.
    pub foreign_type: Option<&'static str>,
    /// Whether a module of Redis has attached data to it, which is left out.
    pub has_metadata: bool,
}

/// What a server has noted about itself at the start of an RDB.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Properties {
    /// The database that its replication stream had selected.
    pub stream_database: u64,
    /// The memory that it had allocated, in bytes.
    pub used_memory: Option<u64>,
    /// Its version, if it is Valkey.
    pub valkey_version: Option<Version>,
    /// Whether the RDB is only the start of an append-only file, whose later writes are in other files.
    pub is_base_of_aof: bool,
}

/// Returns the start of a key's name for a message, in quotes and with escapes.
pub fn quoted_key(name: &[u8]) -> String {
    let start = name.get(..SHOWN).unwrap_or(name);
    format!("\"{}{}\"", start.escape_ascii(), if name.len() > SHOWN { "…" } else { "" })
}

/// Refuses a version of the RDB that this reader does not know.
pub fn check_version(version: u16) -> Result<()> {
    if (1..=NEWEST_VERSION).contains(&version) {
        return Ok(());
    }
    Err(RdbError::Unsupported(format!(
        "the snapshot has RDB version {version}, but this operator release only reads 1 to {NEWEST_VERSION}"
    )))
}

/// Returns a warning about a release of Valkey that is newer than [`KNOWN_RELEASE`]. Such a server writes
/// the known format, but breaks off at the first key that does not fit into it.
pub fn unknown_release_warning(version: Version) -> Option<String> {
    let ((major, minor), (known_major, known_minor)) = (version.line(), KNOWN_RELEASE.line());
    (version.line() > KNOWN_RELEASE.line()).then(|| {
        format!(
            "this operator reads snapshots up to Valkey {known_major}.{known_minor}, so a single key of a \
             type introduced in Valkey {major}.{minor} makes every snapshot fail; upgrade the operator"
        )
    })
}

/// Reads the entries of one RDB, and not a byte beyond its end. Everything that it has read is
/// also written to `W`.
pub struct Reader<R, W> {
    input: Input<R, W>,
    version: u16,
    database: u64,
    properties: Properties,
    /// The value that comes next, if the last entry was a key.
    unread: Option<Unread>,
}

/// What is known of a value before it is read.
struct Unread {
    number: u8,
    kind: Type,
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
        let version = version.ok_or(RdbError::Damaged("it does not start with REDIS or VALKEY"))?;
        check_version(version)?;
        Ok(Self { input, version, database: 0, properties: Properties::default(), unread: None })
    }

    /// Returns the version in the header.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Returns what the server has noted about itself. It is known from the first entry on.
    pub fn properties(&self) -> Properties {
        self.properties
    }

    /// Returns the next entry; `None` once at the end, after the checksum was compared.
    pub fn next_entry(&mut self) -> Result<Option<Entry>> {
        self.skip_value()?;
        let (input, mut key) = (&mut self.input, Key::default());
        let is_of_valkey = self.version >= VALKEY_VERSION;
        loop {
            match input.byte()? {
                // Redis Enterprise with tiered storage writes this and one length before each key.
                107 => input.skip_lengths(1)?,
                // Redis does not evict the next key. Valkey has no such mark.
                241 if !is_of_valkey => {}
                // A server sends these only to a replica that has declared that it can apply them.
                242 if is_of_valkey => return Err(RdbError::Unsupported(INLINE_COMMANDS.to_owned())),
                242 => return Err(RdbError::Unsupported(HASH_TEMPLATES.to_owned())),
                // The slots of a migration into the node.
                243 if is_of_valkey => {
                    input.skip_string()?;
                    value::skip_items(input, |input| input.skip_lengths(2))?;
                }
                // What modules have attached to the next key, each after an id of 4 bytes.
                243 => {
                    value::skip_items(input, |input| {
                        input.skip(4).and_then(|()| value::skip_module_values(input).map(drop))
                    })?;
                    key.has_metadata = true;
                }
                // The size of a slot.
                244 => input.skip_lengths(3)?,
                245 => return Ok(Some(Entry::Library(input.string()?))),
                246 => return Err(RdbError::Unsupported(EARLY_FUNCTIONS.to_owned())),
                247 => {
                    let name = value::module_type_name(input.length()?);
                    // The first value only says whether this comes before or after the keys.
                    if value::skip_module_values(input)? > 1 {
                        return Ok(Some(Entry::ModuleData(name)));
                    }
                }
                248 => key.idle_seconds = Some(input.length()?),
                249 => key.frequency = Some(input.byte()?),
                250 => match input.string()?.as_slice() {
                    b"repl-stream-db" => self.properties.stream_database = parsed(input)?.unwrap_or(0),
                    b"aof-base" => self.properties.is_base_of_aof = parsed(input)? == Some(1_u8),
                    b"used-mem" => self.properties.used_memory = parsed(input)?,
                    b"valkey-ver" => self.properties.valkey_version = parsed(input)?,
                    _ => input.skip_string()?,
                },
                // The size of a database.
                251 => input.skip_lengths(2)?,
                252 => key.expires_ms = Some(i64::from_le_bytes(input.array()?)),
                253 => key.expires_ms = Some(i64::from(i32::from_le_bytes(input.array()?)) * 1000),
                254 => self.database = input.length()?,
                255 => return input.finish(self.version >= CHECKSUM_VERSION).map(|()| None),
                // What follows is not necessarily a key name, so reading one could look like truncation.
                opcode @ FIRST_OPCODE.. => {
                    return Err(RdbError::Unsupported(format!(
                        "the snapshot contains the unknown opcode {opcode}; copy the data with a tool that uses SCAN"
                    )));
                }
                number => return self.read_key(number, key).map(|key| Some(Entry::Key(key))),
            }
        }
    }

    /// Completes a key whose value has the type of this number.
    fn read_key(&mut self, number: u8, mut key: Key) -> Result<Key> {
        (key.name, key.database) = (self.input.string()?, self.database);
        let kind = Type::of(number, self.version).map_err(|what| {
            RdbError::Unsupported(format!(
                "the key {} is {what} (type {number} of RDB version {}), which this operator release can \
                 neither load nor skip; copy the data with a tool that uses SCAN",
                quoted_key(&key.name),
                self.version
            ))
        })?;
        let start = self.input.position();
        let module_id = if number == MODULE { Some(self.input.length()?) } else { None };
        key.module_type = module_id.map(value::module_type_name);
        key.foreign_type = (kind == Type::RedisArray).then_some(payload::REDIS_ARRAY);
        self.unread = Some(Unread { number, kind, start, module_id });
        Ok(key)
    }

    /// Passes over the value of the last key, and returns its size in bytes.
    pub fn skip_value(&mut self) -> Result<u64> {
        let Some(Unread { kind, start, .. }) = self.unread.take() else { return Ok(0) };
        value::skip_value(&mut self.input, kind)?;
        Ok(self.input.position() - start)
    }

    /// Replaces `payload` with the value of the last key, as the `RESTORE` of Valkey takes it.
    pub fn read_value(&mut self, payload: &mut Vec<u8>) -> Result<()> {
        let Unread { number, kind, module_id, .. } =
            self.unread.take().ok_or(RdbError::Damaged("there is no value to read"))?;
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
fn parsed<T: FromStr, R: BufRead, W: Write>(input: &mut Input<R, W>) -> Result<Option<T>> {
    Ok(String::from_utf8(input.string()?).ok().and_then(|text| text.parse().ok()))
}

#[cfg(test)]
mod tests;
