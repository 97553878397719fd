//! Encrypts snapshot parts (the files that a snapshot is split into) with ChaCha20-Poly1305. A journal
//! segment is encrypted like a snapshot with a single part.
//!
//! Each snapshot has its own key, derived with HKDF-SHA256 from the user's key and a random salt. The
//! part number is the nonce and the part name is the associated data, so parts cannot be swapped.

use std::fmt;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom as _, SystemRandom};

use super::manifest::Encryption;
use crate::error::{Error, Result};

/// Minimum key length in bytes. Keys do not go through a slow password hash, so they must be too long to
/// guess.
const MIN_KEY_LEN: usize = 32;

/// The user's encryption keys, which are redacted in debug output.
#[derive(Clone)]
pub struct Keys {
    current: Vec<u8>,
    previous: Vec<Vec<u8>>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys(hidden)")
    }
}

impl Keys {
    /// Creates a key set from the key for new backups and older keys for decryption. Trailing
    /// whitespace is ignored, because editors add a newline.
    ///
    /// # Errors
    /// If the current key is too short.
    pub fn new(current: &[u8], previous: &[Vec<u8>]) -> Result<Self> {
        let current = current.trim_ascii_end().to_vec();
        if current.len() < MIN_KEY_LEN {
            return Err(Error::Refused(format!(
                "the encryption key is shorter than {MIN_KEY_LEN} characters; generate one with: openssl rand \
                 -hex 32"
            )));
        }
        Ok(Self { current, previous: previous.iter().map(|key| key.trim_ascii_end().to_vec()).collect() })
    }

    /// Returns the encryption metadata for a new backup's manifest.
    pub(crate) fn encryption(&self) -> Result<Encryption> {
        Ok(Encryption { key_id: derive_key_id(&self.current)? })
    }

    /// Returns the cipher for a new snapshot, and its salt.
    pub(super) fn new_cipher(&self) -> Result<(Cipher, String)> {
        let mut salt = [0; 32];
        SystemRandom::new().fill(&mut salt).map_err(cannot_encrypt)?;
        let salt = hex::encode(salt);
        Ok((Cipher::derive(&self.current, &salt)?, salt))
    }

    /// Returns the cipher for an existing snapshot, or `None` if its key is unavailable.
    pub(super) fn cipher_for(&self, encryption: &Encryption, salt: &str) -> Option<Cipher> {
        Cipher::derive(self.find_key(&encryption.key_id)?, salt).ok()
    }

    /// Whether the key with this ID is available.
    pub(crate) fn has(&self, key_id: &str) -> bool {
        self.find_key(key_id).is_some()
    }

    fn find_key(&self, key_id: &str) -> Option<&Vec<u8>> {
        [&self.current]
            .into_iter()
            .chain(&self.previous)
            .find(|key| derive_key_id(key).is_ok_and(|id| id == key_id))
    }
}

fn derive_bytes(key: &[u8], salt: &str, purpose: &str) -> Result<[u8; 32]> {
    let mut bytes = [0; 32];
    let secret = Salt::new(HKDF_SHA256, salt.as_bytes()).extract(key);
    secret
        .expand(&[purpose.as_bytes()], HKDF_SHA256)
        .and_then(|output| output.fill(&mut bytes))
        .map_err(cannot_encrypt)?;
    Ok(bytes)
}

fn derive_key_id(key: &[u8]) -> Result<String> {
    Ok(hex::encode(derive_bytes(key, "", "valkey backup key id")?).chars().take(16).collect())
}

fn cannot_encrypt(_: ring::error::Unspecified) -> Error {
    Error::Refused("encryption failed".to_owned())
}

/// Encrypts and decrypts one snapshot's parts with its derived key.
pub(super) struct Cipher(LessSafeKey);

impl Cipher {
    fn derive(key: &[u8], salt: &str) -> Result<Self> {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &derive_bytes(key, salt, "valkey backup part")?);
        Ok(Self(LessSafeKey::new(key.map_err(cannot_encrypt)?)))
    }

    /// Encrypts a part. `name` is its path within the backup directory.
    pub(super) fn seal(&self, number: u64, name: &str, bytes: &mut Vec<u8>) -> Result<()> {
        self.0.seal_in_place_append_tag(part_nonce(number), Aad::from(name), bytes).map_err(cannot_encrypt)
    }

    /// Decrypts a part. Returns `None` if authentication fails.
    pub(super) fn open<'a>(&self, number: u64, name: &str, bytes: &'a mut [u8]) -> Option<&'a [u8]> {
        self.0.open_in_place(part_nonce(number), Aad::from(name), bytes).ok().map(|plain| &*plain)
    }
}

fn part_nonce(number: u64) -> Nonce {
    let [_, _, _, _, nonce @ ..] = u128::from(number).to_be_bytes();
    Nonce::assume_unique_for_key(nonce)
}

/// Explains why a file cannot be decrypted with these keys.
pub(super) fn missing_key_message(file: &str, keys: Option<&Keys>) -> String {
    match keys {
        None => format!("{file} is encrypted; set storage.encryption.secretName to the Secret with its key"),
        Some(_) => format!(
            "{file} is encrypted with an unknown key; add the key to the Secret named in storage.encryption.secretName"
        ),
    }
}
