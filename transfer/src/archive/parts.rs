//! Stores a snapshot as small files, called parts, and reads it back. This avoids multipart uploads,
//! and works the same for buckets and volumes.
//!
//! Several parts are transferred concurrently to hide storage latency.

use std::collections::VecDeque;
use std::io::{self, BufRead, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};

use ring::digest::{Context, SHA256};
use zstd::bulk::{Compressor, Decompressor};

use super::encryption::{Cipher, Keys, missing_key_message};
use super::manifest::{Manifest, ShardFile, StoredParts};
use crate::error::{Error, Result};
use crate::parallel::{Stop, join_thread};
use crate::storage::Storage;

/// Uncompressed size of a part, in bytes.
const PART_BYTES: usize = 8 << 20;
/// zstd compression level. Favours speed, because the node's fork lasts until the last part is read.
const ZSTD_LEVEL: i32 = 1;

/// The parts of one snapshot.
pub(crate) struct Parts<'a> {
    storage: &'a dyn Storage,
    backup: &'a str,
    shard: usize,
    max_in_flight: u64,
    cipher: Option<Cipher>,
    stored: StoredParts,
}

impl<'a> Parts<'a> {
    /// Prepares to write a shard's snapshot. Each attempt gets a fresh salt.
    pub(crate) fn create(
        storage: &'a dyn Storage,
        keys: Option<&Keys>,
        backup: &'a str,
        shard: usize,
        max_in_flight: u64,
    ) -> Result<Self> {
        let (cipher, salt) = keys.map(Keys::new_cipher).transpose()?.unzip();
        let stored = StoredParts { salt, ..StoredParts::default() };
        Ok(Self { storage, backup, shard, max_in_flight, cipher, stored })
    }

    /// Prepares to read a snapshot that was stored completely.
    pub(crate) fn open(
        storage: &'a dyn Storage,
        keys: Option<&Keys>,
        backup: &'a str,
        manifest: &Manifest,
        file: &ShardFile,
        max_in_flight: u64,
    ) -> Result<Self> {
        let cipher = manifest.encryption.as_ref().map(|encryption| {
            let salt = file.stored.salt.as_deref().unwrap_or_default();
            keys.and_then(|keys| keys.cipher_for(encryption, salt))
                .ok_or_else(|| Error::Refused(missing_key_message(&format!("backup {backup}"), keys)))
        });
        let stored = file.stored.clone();
        Ok(Self { storage, backup, shard: file.shard, max_in_flight, cipher: cipher.transpose()?, stored })
    }

    /// Returns a part's path within the backup directory.
    fn part_name(&self, number: u64) -> String {
        let suffix = if self.cipher.is_some() { ".enc" } else { "" };
        format!("{}/{number:06}.zst{suffix}", self.shard)
    }

    /// Splits the output of `write` into parts and uploads them.
    pub(crate) fn store<T>(
        self,
        write: impl FnOnce(&mut dyn Write) -> Result<T>,
    ) -> Result<(T, StoredParts)> {
        let ((sender, receiver), (recycler, spare_buffers)) = (sync_channel(0), channel());
        std::thread::scope(|scope| {
            let upload = scope.spawn(|| self.upload(receiver, &recycler));
            let mut writer = PartWriter { part: Vec::with_capacity(PART_BYTES), sender, spare_buffers };
            let written = write(&mut writer).and_then(|result| Ok(writer.flush().map(|()| result)?));
            drop(writer);
            // Report an upload error first, because it also makes the writer fail.
            let stored = join_thread(upload)?;
            Ok((written?, stored))
        })
    }

    /// Compresses the parts in order and uploads each on its own thread, so that a slow request does
    /// not block the others. Each part's buffer goes back to the writer through `recycler`.
    fn upload(self, parts: Receiver<Vec<u8>>, recycler: &Sender<Vec<u8>>) -> Result<StoredParts> {
        let (mut compressor, mut hash) = (Compressor::new(ZSTD_LEVEL)?, Context::new(&SHA256));
        compressor.include_checksum(true)?;
        let (result_sender, results) = channel::<Result<()>>();
        let (storage, mut stored) = (self.storage, self.stored.clone());
        std::thread::scope(|scope| {
            for plain in parts {
                let number = stored.parts;
                // Once the limit is reached, wait for one upload to finish before starting another.
                if number >= self.max_in_flight {
                    results.iter().next().transpose()?;
                }
                let mut bytes = compressor.compress(&plain)?;
                // This only fails after the last part, when the writer needs no more buffers.
                drop(recycler.send(plain));
                if let Some(cipher) = &self.cipher {
                    cipher.seal(number, &self.part_name(number), &mut bytes)?;
                }
                hash.update(&bytes);
                (stored.parts, stored.bytes) = (number + 1, stored.bytes + bytes.len() as u64);
                let (path, result_sender) = (self.part_path(number), result_sender.clone());
                scope.spawn(move || {
                    // Report panics as errors, or the loop would wait forever for the result.
                    let result = catch_unwind(AssertUnwindSafe(|| storage.put(&path, bytes.into())));
                    drop(result_sender.send(
                        result.unwrap_or_else(|_| Err(Error::Refused("an upload panicked".to_owned()))),
                    ));
                });
            }
            Ok::<(), Error>(())
        })?;
        results.try_iter().collect::<Result<()>>()?;
        Ok(StoredParts { sha256: hex::encode(hash.finish()), ..stored })
    }

    fn part_path(&self, number: u64) -> String {
        format!("{}/{}", self.backup, self.part_name(number))
    }

    fn download(&self, number: u64) -> Result<Vec<u8>> {
        let path = self.part_path(number);
        let file = self.storage.get(&path)?;
        file.map(|file| file.bytes).ok_or_else(|| Error::Damaged(format!("{path} is missing")))
    }

    /// Passes each part to `on_part` in order, while the next ones are downloaded.
    fn download_all(&self, mut on_part: impl FnMut(u64, Vec<u8>) -> Result<()>) -> Result<()> {
        std::thread::scope(|scope| {
            let (mut downloads, mut next_part) = (VecDeque::new(), 0);
            for number in 0..self.stored.parts {
                while next_part < self.stored.parts.min(number + self.max_in_flight) {
                    downloads.push_back(scope.spawn(move || self.download(next_part)));
                    next_part += 1;
                }
                if let Some(download) = downloads.pop_front() {
                    on_part(number, join_thread(download)?)?;
                }
            }
            Ok(())
        })
    }

    /// Reads all parts and verifies their integrity. Calls `on_verified` after each part.
    pub(crate) fn verify(&self, stop: &Stop, on_verified: impl Fn()) -> Result<()> {
        let mut hash = Context::new(&SHA256);
        self.download_all(|number, mut bytes| {
            stop.check()?;
            hash.update(&bytes);
            // Also decrypt, because the hash does not cover the salt, and anyone who can modify a part
            // can modify the hash.
            self.decrypt(number, &mut bytes)?;
            on_verified();
            Ok(())
        })?;
        if hex::encode(hash.finish()) == self.stored.sha256 {
            return Ok(());
        }
        let (backup, shard) = (self.backup, self.shard);
        Err(Error::Damaged(format!("{backup}/{shard} is damaged: its SHA-256 does not match the manifest")))
    }

    fn decrypt<'b>(&self, number: u64, bytes: &'b mut [u8]) -> Result<&'b [u8]> {
        let Some(cipher) = &self.cipher else { return Ok(bytes) };
        cipher.open(number, &self.part_name(number), bytes).ok_or_else(|| self.damaged_part(number))
    }

    /// Decrypts and decompresses a part into `plain`, which must have enough capacity.
    fn decode(&self, number: u64, mut bytes: Vec<u8>, mut plain: Vec<u8>) -> Result<Vec<u8>> {
        let decoded =
            Decompressor::new()?.decompress_to_buffer(self.decrypt(number, &mut bytes)?, &mut plain);
        decoded.map(|_| plain).map_err(|_| self.damaged_part(number))
    }

    fn damaged_part(&self, number: u64) -> Error {
        Error::Damaged(format!("{} is damaged", self.part_path(number)))
    }

    /// Streams the snapshot to `read`. Alternates between two buffers, because allocating one per part
    /// makes the process's memory usage grow steadily.
    pub(crate) fn load<T>(&self, read: impl FnOnce(PartReader) -> Result<T>) -> Result<T> {
        let ((sender, receiver), (recycler, buffers)) = (sync_channel(0), channel());
        std::thread::scope(|scope| {
            scope.spawn(move || {
                let reader_stopped = || Error::Interrupted("the reader has stopped".to_owned());
                let mut buffers = [Vec::with_capacity(PART_BYTES)].into_iter().chain(buffers);
                let sent = self.download_all(|number, bytes| {
                    let plain = self.decode(number, bytes, buffers.next().ok_or_else(reader_stopped)?)?;
                    sender.send(Ok(plain)).map_err(|_| reader_stopped())
                });
                if let Err(error) = sent {
                    drop(sender.send(Err(error)));
                }
            });
            read(PartReader { part: Vec::with_capacity(PART_BYTES), consumed: 0, receiver, recycler })
        })
    }
}

/// Splits a snapshot into parts.
struct PartWriter {
    part: Vec<u8>,
    sender: SyncSender<Vec<u8>>,
    /// The buffers of parts that have been compressed. Reusing them avoids a page fault for every 4 KiB.
    spare_buffers: Receiver<Vec<u8>>,
}

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART_BYTES {
            self.flush()?;
        }
        self.part.write(bytes.get(..PART_BYTES - self.part.len()).unwrap_or(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sender.send(std::mem::take(&mut self.part)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        self.part = self.spare_buffers.try_recv().unwrap_or_else(|_| Vec::with_capacity(PART_BYTES));
        self.part.clear();
        Ok(())
    }
}

/// Reads a snapshot's parts as one stream.
pub(crate) struct PartReader {
    part: Vec<u8>,
    consumed: usize,
    receiver: Receiver<Result<Vec<u8>>>,
    /// Returns consumed buffers to the download thread for reuse.
    recycler: Sender<Vec<u8>>,
}

impl BufRead for PartReader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.consumed == self.part.len()
            && let Ok(next) = self.receiver.recv()
        {
            // Ignore the error: the download thread exits after the last part and needs no more buffers.
            let _ = self.recycler.send(std::mem::replace(&mut self.part, next.map_err(io::Error::other)?));
            self.consumed = 0;
        }
        Ok(self.part.get(self.consumed..).unwrap_or_default())
    }

    fn consume(&mut self, count: usize) {
        self.consumed += count;
    }
}

impl Read for PartReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(into)?;
        self.consume(count);
        Ok(count)
    }
}
