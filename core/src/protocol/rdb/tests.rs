//! Tests the reader on bytes that are written by hand. The tests of the crate `transfer` give it
//! the snapshots of real servers.

use std::io::{self, BufReader, Read as _};

use super::*;

fn snapshot(header: &str, body: &[u8]) -> Vec<u8> {
    let mut bytes = [header.as_bytes(), body, &[255]].concat();
    bytes.extend(crc_fast::checksum(Crc64Redis, &bytes).to_le_bytes());
    bytes
}

fn entries(bytes: &[u8]) -> Result<Vec<Entry>> {
    let mut reader = Reader::new(bytes, io::sink())?;
    std::iter::from_fn(|| reader.next_entry().transpose()).take(100).collect()
}

#[test]
fn names_are_decoded_and_properties_belong_to_the_next_key() {
    let body = b"\xfe\x02\xfc\xe8\x03\0\0\0\0\0\0\xf9\x07\0\xc1\x2e\xfb\x01v\0\xc3\x05\x15\0a\xe0\x0b\0\x01v";
    let number = Key {
        name: b"-1234".to_vec(),
        database: 2,
        expires_ms: Some(1000),
        frequency: Some(7),
        ..Key::default()
    };
    let compressed = Key { name: vec![b'a'; 21], database: 2, ..Key::default() };
    assert_eq!(entries(&snapshot("REDIS0011", body)).unwrap(), [Entry::Key(number), Entry::Key(compressed)]);
}

#[test]
fn exactly_the_snapshot_is_read_and_copied_through_any_buffer() {
    let bytes = snapshot("VALKEY080", b"\xfa\x01a\x01b\x02\x01k\x02\x01x\x02yz");
    let followed = [&bytes[..], b"rest"].concat();
    for capacity in 1..=followed.len() {
        let (mut stream, mut copy, mut payload) =
            (BufReader::with_capacity(capacity, &followed[..]), Vec::new(), Vec::new());
        let mut reader = Reader::new(&mut stream, &mut copy).unwrap();
        reader.next_entry().unwrap().unwrap();
        reader.read_value(&mut payload).unwrap();
        assert_eq!(reader.next_entry().unwrap(), None);
        assert_eq!(payload[..9], *b"\x02\x02\x01x\x02yz\x0b\0");
        let mut rest = String::new();
        stream.read_to_string(&mut rest).unwrap();
        assert_eq!((copy, rest.as_str()), (bytes.clone(), "rest"));
    }
}

#[test]
fn every_cut_and_every_changed_bit_is_an_error() {
    let bytes = snapshot("REDIS0011", b"\x04\x01k\x01\x01f\x01v");
    for at in 0..bytes.len() {
        assert!(entries(&bytes[..at]).is_err(), "cut at {at}");
        for bit in 0..8 {
            let mut changed = bytes.clone();
            changed[at] ^= 1 << bit;
            assert!(entries(&changed).is_err(), "bit {bit} of byte {at}");
        }
    }
}

#[test]
fn a_length_beyond_the_stream_allocates_nothing() {
    let huge = b"\x81\x7f\xff\xff\xff\xff\xff\xff\xff";
    for start in [&b"\0\x01k"[..], b"\x01\x01k", b"\x15\x01k", b"\0\x01k\xc3"] {
        let (bytes, mut payload) = ([b"REDIS0011", start, huge].concat(), Vec::new());
        let mut reader = Reader::new(&bytes[..], io::sink()).unwrap();
        reader.next_entry().unwrap();
        assert!(matches!(reader.read_value(&mut payload), Err(RdbError::Truncated)));
        assert!(payload.capacity() < 100);
    }
    for name in [&huge[..], &[b"\xc3\x01", &huge[..], b"a"].concat()] {
        assert!(matches!(entries(&[b"REDIS0011\0", name].concat()), Err(RdbError::Damaged(_))));
    }
}

#[test]
fn a_type_of_redis_is_refused_with_its_key() {
    let error = entries(&snapshot("REDIS0012", b"\x16\x07session")).unwrap_err().to_string();
    assert!(error.starts_with("the key \"session\" has type 22 of RDB version 12"), "{error}");
    assert!(entries(&snapshot("VALKEY081", b"")).unwrap_err().to_string().contains("RDB version 81"));
}

#[test]
fn a_payload_of_redis_gets_the_common_version() {
    let sealed = |version| {
        let mut payload = b"\0\x01v".to_vec();
        seal_payload(&mut payload, version);
        payload
    };
    assert_eq!(with_common_version(sealed(12)), sealed(11));
}

#[test]
fn keys_and_other_data_of_a_module_have_the_name_of_its_type() {
    let id = &b"\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03"[..];
    let value = [id, b"\x05\x02{}\0"].concat();
    let (empty, data) = ([id, b"\x02\x01\0"].concat(), [id, b"\x02\x02\x02\x07\0"].concat());
    let bytes = snapshot("REDIS0011", &[b"\xf7", &empty[..], b"\x07\x01k", &value, b"\xf7", &data].concat());
    let key = Key { name: b"k".to_vec(), module_type: Some("ReJSON-RL".to_owned()), ..Key::default() };
    assert_eq!(entries(&bytes).unwrap(), [Entry::Key(key), Entry::ModuleData("ReJSON-RL".to_owned())]);
    let [mut skipping, mut reading] = [(); 2].map(|()| Reader::new(&bytes[..], io::sink()).unwrap());
    skipping.next_entry().unwrap();
    assert_eq!(skipping.skip_value().unwrap(), value.len() as u64);
    let mut payload = Vec::new();
    reading.next_entry().unwrap();
    reading.read_value(&mut payload).unwrap();
    assert!(payload.starts_with(&[b"\x07", &value[..], b"\x0b\0"].concat()));
}
