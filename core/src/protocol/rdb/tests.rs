//! Tests the reader with hand-written input. The `transfer` crate tests it with snapshots from real
//! servers.

use std::io::{self, BufReader, Read as _};

use crc_fast::CrcAlgorithm::Crc64Redis;

use super::*;

/// Builds an RDB file from a header and a body, adding the end marker and the checksum.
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
fn decodes_key_names_and_attributes() {
    let body = b"\xfe\x02\xfc\xe8\x03\0\0\0\0\0\0\xf9\x07\0\xc1\x2e\xfb\x01v\0\xc3\x05\x15\0a\xe0\x0b\0\x01v";
    let integer_key = Key {
        name: b"-1234".to_vec(),
        database: 2,
        expires_ms: Some(1000),
        frequency: Some(7),
        ..Key::default()
    };
    let compressed = Key { name: vec![b'a'; 21], database: 2, ..Key::default() };
    assert_eq!(
        entries(&snapshot("REDIS0011", body)).unwrap(),
        [Entry::Key(integer_key.into()), Entry::Key(compressed.into())]
    );
}

#[test]
fn copies_exact_snapshot_at_any_buffer_size() {
    let bytes = snapshot("VALKEY080", b"\xfa\x01a\x01b\x02\x01k\x02\x01x\x02yz");
    let with_trailing_bytes = [&bytes[..], b"rest"].concat();
    for capacity in 1..=with_trailing_bytes.len() {
        let (mut stream, mut copy, mut payload) =
            (BufReader::with_capacity(capacity, &with_trailing_bytes[..]), Vec::new(), Vec::new());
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
fn detects_truncation_and_bit_flips() {
    let bytes = snapshot("REDIS0011", b"\x04\x01k\x01\x01f\x01v");
    for at in 0..bytes.len() {
        assert!(entries(&bytes[..at]).is_err(), "truncation at byte {at} should be detected");
        for bit in 0..8 {
            let mut changed = bytes.clone();
            changed[at] ^= 1 << bit;
            // One flip turns the header into version 1, which has no checksum, so the reader cannot detect it. The
            // caller would notice the trailing bytes instead.
            assert!(
                entries(&changed).is_err() || changed.starts_with(b"REDIS0001"),
                "flipping bit {bit} of byte {at} should be detected"
            );
        }
    }
}

#[test]
fn oversized_length_does_not_allocate() {
    let huge = b"\x81\x7f\xff\xff\xff\xff\xff\xff\xff";
    for start in [
        &b"\0\x01k"[..],
        b"\x01\x01k",
        b"\x15\x01k",
        b"\0\x01k\xc3",
        b"\x16\x01k",
        b"\x17\x01k",
        b"\x1b\x01k",
        b"\x1c\x01k",
    ] {
        let (bytes, mut payload) = ([b"REDIS0014", start, huge].concat(), Vec::new());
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
fn error_names_unsupported_feature() {
    let error_message = |header, body| entries(&snapshot(header, body)).unwrap_err().to_string();
    assert!(
        error_message("REDIS0017", b"\x21\x07session")
            .starts_with("the key \"session\" is a compressed bitmap")
    );
    assert!(error_message("REDIS0015", b"\xf2").contains("hash templates"));
    assert!(error_message("REDIS0010", b"\xf6").contains("functions"));
    assert!(error_message("VALKEY082", b"").contains("RDB version 82"));
}

#[test]
fn skips_redis_key_metadata() {
    let body = b"\xfc\xe8\x03\0\0\0\0\0\0\xf1\xf3\x01abcd\x02\x07\0\0\x01k\x01v";
    let key = Key { name: b"k".to_vec(), expires_ms: Some(1000), has_metadata: true, ..Key::default() };
    assert_eq!(entries(&snapshot("REDIS0017", body)).unwrap(), [Entry::Key(key.into())]);
}

#[test]
fn old_versions_have_no_checksum() {
    assert_eq!(entries(b"REDIS0003\xfe\0\0\x01k\x01v\xff").unwrap().len(), 1);
}

/// Converts a Redis 8.8 type byte and value, and strips the footer from the result.
fn converted(value: &[u8]) -> Result<Vec<u8>> {
    let payload = convert_payload(&[value, b"\x0e\0checksum"].concat())?;
    Ok(payload[..payload.len() - 10].to_vec())
}

#[test]
fn converts_redis_hash_field_expiry() {
    let expiring = b"\x16\x02\x01a\x01b\xea\x03\0\0\0\0\0\0\x01c\x02-2\xff\xff\xff\xff\xff\xff\xff\xff";
    let fields = b"\x18\xe8\x03\0\0\0\0\0\0\x02\x03\x01a\x01b\0\x01c\x02-2";
    let packed =
        b"\x19\xea\x03\0\0\0\0\0\0\x18......\x81a\x02\x81b\x02\xc3\xea\x02\x81c\x02\xdf\xfe\x02\0\x01\xff";
    assert_eq!(converted(fields).unwrap(), expiring);
    assert_eq!(converted(packed).unwrap(), expiring);
    assert_eq!(converted(b"\x18........\x01\0\x01a\x01b").unwrap(), b"\x04\x01\x01a\x01b");
}

#[test]
fn recomputes_stream_length() {
    let stream = |length: u8| [&b"\x0f\x01\x01i\x09......\x02\x01\xff"[..], &[length, 5, 0, 0]].concat();
    assert_eq!(converted(&stream(4)).unwrap(), stream(2));
}

#[test]
fn conversion_rejects_oversized_length() {
    for value in [
        &b"\x17\x0c......\xf0\xff\xff\xff\x7fa"[..],
        b"\x16\x81\x7f\xff\xff\xff\xff\xff\xff\xff",
        b"\x1b\x80\x7f\xff\xff\xff",
    ] {
        assert!(converted(value).is_err(), "{}", value.escape_ascii());
    }
}

/// These bytes follow the documented format. They were not captured from a real Valkey 9.2.
#[test]
fn payload_uses_oldest_compatible_version() {
    let paths = &b"\x02\x02/a\x02\x01f\x01v\x01g\x01w\x02/b\x01\x01f\x01v"[..];
    let expiring = &b"\x01\x01f\x01v\xff\xff\xff\xff\xff\xff\xff\xff"[..];
    let body = [b"\xf3\x01j\x01\0\x05\x17\x01p", paths, b"\x16\x01h", expiring, b"\0\x01s\x01v"].concat();
    let bytes = snapshot("VALKEY081", &body);
    let (mut reader, mut payload) = (Reader::new(&bytes[..], io::sink()).unwrap(), Vec::new());
    for (kind, value, version) in [(23, paths, 81), (22, expiring, 80), (0, b"\x01v", 11)] {
        reader.next_entry().unwrap().unwrap();
        reader.read_value(&mut payload).unwrap();
        assert_eq!(payload[..payload.len() - 8], [&[kind], value, &[version, 0]].concat());
    }
    assert_eq!(reader.next_entry().unwrap(), None);
    for header in ["VALKEY080", "REDIS0011"] {
        assert!(entries(&snapshot(header, b"\x17\x01p\0")).unwrap_err().to_string().contains("(type 23 of"));
    }
    assert!(entries(&snapshot("VALKEY081", b"\xf2")).unwrap_err().to_string().contains("forkless"));
}

#[test]
fn redis_payload_gets_common_version() {
    let mut expected = b"\0\x01v\x0b\0".to_vec();
    expected.extend(crc_fast::checksum(Crc64Redis, &expected).to_le_bytes());
    assert_eq!(convert_payload(b"\0\x01v\x0c\0checksum").unwrap(), expected);
}

#[test]
fn decodes_module_type_names() {
    let id = &b"\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03"[..];
    let value = [id, b"\x05\x02{}\0"].concat();
    let (empty, data) = ([id, b"\x02\x01\0"].concat(), [id, b"\x02\x02\x02\x07\0"].concat());
    let bytes = snapshot("REDIS0011", &[b"\xf7", &empty[..], b"\x07\x01k", &value, b"\xf7", &data].concat());
    let key = Key { name: b"k".to_vec(), module_type: Some("ReJSON-RL".to_owned()), ..Key::default() };
    assert_eq!(entries(&bytes).unwrap(), [Entry::Key(key.into()), Entry::ModuleData("ReJSON-RL".to_owned())]);
    let [mut skipping, mut reading] = [(); 2].map(|()| Reader::new(&bytes[..], io::sink()).unwrap());
    skipping.next_entry().unwrap();
    assert_eq!(skipping.skip_value().unwrap(), value.len() as u64);
    let mut payload = Vec::new();
    reading.next_entry().unwrap();
    reading.read_value(&mut payload).unwrap();
    assert!(payload.starts_with(&[b"\x07", &value[..], b"\x0b\0"].concat()));
}

#[test]
fn skips_tiered_storage_opcode() {
    let key = Key { name: b"c".to_vec(), ..Key::default() };
    assert_eq!(entries(&snapshot("REDIS0011", b"\x6b\x32\x00\x01c\x01d")).unwrap(), [Entry::Key(key.into())]);
}

#[test]
fn names_unknown_opcode() {
    let error = entries(&snapshot("REDIS0011", b"\x6c\x32\x00\x01c\x01d")).unwrap_err();
    assert!(error.to_string().contains("unknown opcode 108"), "{error}");
}
