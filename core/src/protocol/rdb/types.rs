//! RDB value types. Redis and Valkey agree on the type numbers up to 21, and diverge after that.

/// The type of every module value. The module's own type ID follows the key.
pub(super) const MODULE: u8 = 7;
/// The type of a hash whose fields do not expire.
pub(super) const HASH: u8 = 4;
/// The highest type number that Redis and Valkey share. It is a stream type.
pub(super) const LAST_SHARED_TYPE: u8 = 21;
/// The type of a hash with expiring fields in Valkey 9.0.
pub(super) const EXPIRING_HASH: u8 = 22;
/// The type of a path hash in Valkey 9.2: paths, each with its own fields and values.
pub(super) const PATH_HASH: u8 = 23;

/// The last RDB version that Redis and Valkey have in common.
pub(super) const COMMON_VERSION: u16 = 11;
/// The RDB version of Valkey 9.0. Valkey leaves the numbers from 12 to 79 to Redis.
pub(super) const VALKEY_VERSION: u16 = 80;
/// The RDB version of Valkey 9.2.
pub(super) const NEWEST_VERSION: u16 = 81;

/// The layout of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ValueType {
    /// A type that Valkey loads unchanged, with its type number.
    Native(u8),
    /// A stream, with its type number. Redis 8.6 (type 26) and 8.8 (type 27) add fields that Valkey
    /// does not support.
    Stream(u8),
    /// A Redis 7.4 hash with expiring fields. `has_minimum` means that it starts with the earliest
    /// expiry time, which the release candidates omitted.
    RedisHash { is_packed: bool, has_minimum: bool },
    /// A Redis 8.8 sparse array, which can only be skipped.
    RedisArray,
}

impl ValueType {
    /// Looks up a type number for the given RDB version. The error describes a type that cannot even be
    /// skipped.
    pub(super) fn of(number: u8, version: u16) -> Result<Self, &'static str> {
        let is_redis = version > COMMON_VERSION && version < VALKEY_VERSION;
        match number {
            15 | 19 | LAST_SHARED_TYPE => Ok(Self::Stream(number)),
            0..=5 | MODULE | 9..=20 => Ok(Self::Native(number)),
            6 => Err("a module value in the Redis 4.0 release candidate format"),
            EXPIRING_HASH if version >= VALKEY_VERSION => Ok(Self::Native(number)),
            PATH_HASH if version >= NEWEST_VERSION => Ok(Self::Native(number)),
            22..=25 if is_redis => {
                Ok(Self::RedisHash { is_packed: matches!(number, 23 | 25), has_minimum: number >= 24 })
            }
            26 | 27 if is_redis => Ok(Self::Stream(number)),
            28 if is_redis => Ok(Self::RedisArray),
            29..=32 if is_redis => Err("a hash with a Redis 8.10 template"),
            33..=36 if is_redis => {
                Err("a compressed bitmap, a rate limiter or a set with expiring members from a newer Redis")
            }
            _ => Err("of an unknown type"),
        }
    }
}
