//! Fuzz targets. Each parses a node's reply or a spec, and checks properties that must hold for any
//! input. Input comes from libFuzzer (`cargo ci`), and from `core/tests/parsers` in every test run.
//!
//! `fuzz/src/main.rs` also compiles this file, with `valkey_cluster_core` as an alias for the fuzz
//! crate itself.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io};

use serde_json::Value;
use valkey_cluster_core::api::{self, ValkeyCluster};
use valkey_cluster_core::model::EffectiveSpec;
use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::journal::{Routes, Snapshot};
use valkey_cluster_core::model::transfer::matches_pattern;
use valkey_cluster_core::model::{NodeId, SLOTS, Slots, Version, acl};
use valkey_cluster_core::protocol::error::ValkeyError;
use valkey_cluster_core::protocol::node_metrics::{Detail, NodeLabels, NodeMetrics};
use valkey_cluster_core::protocol::rdb;
use valkey_cluster_core::protocol::replication_stream::{Scanner, split_command};
use valkey_cluster_core::protocol::reply::Reply;
use valkey_cluster_core::protocol::segment::{Envelope, Segment, parse_first_line};
use valkey_cluster_core::protocol::writes::{Effect, Write};
use valkey_cluster_core::protocol::{
    AclUser, ClusterInfo, Info, parse_acl_list, parse_cluster_nodes, parse_owned_slots,
    parse_slot_migrations, parse_slot_stats,
};
use valkey_cluster_core::resources;

use crate::objects;

/// One fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The target's name. Unless it uses recorded replies, its seeds are in `fuzz/seeds/<name>`.
    pub name: &'static str,
    /// A file name substring that selects the recorded replies to use as seeds.
    recorded_reply_filter: Option<&'static str>,
    /// Parses one input.
    pub run: fn(&str),
}

/// All fuzz targets.
pub const TARGETS: [Target; 12] = [
    Target { name: "nodes", recorded_reply_filter: Some("-nodes-"), run: nodes },
    Target { name: "cluster-info", recorded_reply_filter: Some("-cluster-info-"), run: cluster_info },
    Target { name: "info", recorded_reply_filter: Some("-info-"), run: info },
    Target { name: "node-metrics", recorded_reply_filter: Some("-everything-"), run: node_metrics },
    Target { name: "jobs", recorded_reply_filter: None, run: migrations },
    Target { name: "slot-stats", recorded_reply_filter: None, run: slot_stats },
    Target { name: "users", recorded_reply_filter: None, run: acl },
    Target { name: "spec", recorded_reply_filter: None, run: spec },
    Target { name: "objects", recorded_reply_filter: None, run: generated_spec },
    Target { name: "rdb", recorded_reply_filter: None, run: snapshot },
    Target { name: "writes", recorded_reply_filter: None, run: writes },
    Target { name: "segments", recorded_reply_filter: None, run: segments },
];

impl Target {
    /// Returns the seed files in this repository.
    ///
    /// # Errors
    /// If the seed directory cannot be read.
    pub fn seeds(self, root: &Path) -> io::Result<Vec<PathBuf>> {
        let (folder, substring) = match self.recorded_reply_filter {
            Some(substring) => (root.join("core/src/protocol/testdata"), substring),
            None => (root.join("fuzz/seeds").join(self.name), ""),
        };
        let mut files: Vec<PathBuf> =
            fs::read_dir(folder)?.map(|e| Ok(e?.path())).collect::<io::Result<_>>()?;
        files.retain(|path| path.file_name().is_some_and(|name| name.to_string_lossy().contains(substring)));
        files.sort();
        Ok(files)
    }
}

/// Maximum allocation for a converted RDB value, as a multiple of its size in the file. LZF decompression
/// expands data up to 88 times, converting a packed hash field that has no expiry time up to 3 times, and `Vec`
/// growth up to 2 times.
const MAX_GROWTH: usize = 88 * 3 * 2;

/// Maximum length of a parse error, in bytes. Such errors are logged on every reconciliation.
const MAX_ERROR_BYTES: usize = 1000;

/// Returns the parsed value, or `None` after asserting that the error message is short enough to log.
fn check_parsed<T>(outcome: Result<T, ValkeyError>) -> Option<T> {
    outcome.map_err(|error| assert!(error.to_string().len() < MAX_ERROR_BYTES, "{error}")).ok()
}

/// Parses `CLUSTER NODES`.
fn nodes(text: &str) {
    let Some(lines) = check_parsed(parse_cluster_nodes(text)) else { return };
    let count = text.lines().filter(|line| !line.trim().is_empty()).count();
    assert_eq!(lines.len(), count, "each line should yield one node");
    for line in lines {
        assert_valid_slots(&line.slots);
        assert!(line.open_slots.iter().all(|open| open.slot < SLOTS), "{:?}", line.open_slots);
    }
}

fn assert_valid_slots(slots: &Slots) {
    assert!(slots.len() <= SLOTS);
    assert!(slots.ranges().iter().all(|r| r.first <= r.last && r.last < SLOTS), "{slots}");
    assert!(slots.is_empty() || slots.to_string().parse::<Slots>().as_ref() == Ok(slots), "{slots}");
}

/// Parses `CLUSTER INFO`.
fn cluster_info(text: &str) {
    check_parsed(ClusterInfo::parse(text));
}

/// Parses `INFO`.
fn info(text: &str) {
    let Some(info) = check_parsed(Info::parse(text)) else { return };
    check_parsed(info.version());
    check_parsed(info.keys());
    check_parsed(info.uptime_ms());
    check_parsed(info.number::<i64>("server_time_usec"));
    let _ = (info.is_loading(), info.memory(), info.modules());
    if let Some(replication) = check_parsed(info.replication()) {
        assert!(replication.online_replicas().len() <= text.lines().count());
    }
}

/// Converts `INFO everything` and `CLUSTER INFO` to metrics.
fn node_metrics(text: &str) {
    for detail in [Detail::Basic, Detail::All] {
        let mut page = NodeMetrics::new(detail);
        page.add_node(Some(&NodeLabels::default()), text, text, None);
        let (page, mut seen) = (page.text(), BTreeSet::new());
        for line in page.lines().filter(|line| !line.starts_with("# ")) {
            let (series, value) = line.rsplit_once(' ').unwrap_or_default();
            assert!(series.starts_with("redis_") && value.parse::<f64>().is_ok_and(f64::is_finite), "{line}");
            assert!(seen.insert(series), "duplicate series {series}");
        }
    }
}

/// Parses `CLUSTER GETSLOTMIGRATIONS`. An empty line separates migrations; each other line holds
/// the name and the value of a field.
fn migrations(text: &str) {
    let as_map = |block: &str| Reply::Map(block.lines().map(field).collect());
    let as_list = |block: &str| Reply::List(block.lines().map(word_to_reply).collect());
    let blocks = || text.split("\n\n");
    for (reply, now) in [
        (Reply::List(blocks().map(as_map).collect()), i64::MAX),
        (Reply::List(blocks().map(as_list).collect()), i64::MIN),
        (Reply::List(text.lines().map(word_to_reply).collect()), 0),
    ] {
        let Some(migrations) = check_parsed(parse_slot_migrations(&reply, now)) else { continue };
        assert!(migrations.len() <= blocks().count());
        for migration in migrations {
            assert_valid_slots(&migration.slots);
            assert!(migration.age_ms >= 0, "{}", migration.age_ms);
        }
    }
}

/// Parses `CLUSTER SLOT-STATS`. Each line holds a slot and its statistics.
fn slot_stats(text: &str) {
    let parse_line = |line: &str| Reply::List(line.split(' ').map(word_to_reply).collect());
    let all = Reply::List(text.lines().map(parse_line).collect());
    for reply in [all, Reply::List(text.lines().map(word_to_reply).collect()), word_to_reply(text)] {
        let stats_list = check_parsed(parse_slot_stats(&reply));
        let Some(owned) = check_parsed(parse_owned_slots(&reply)) else { continue };
        assert!(stats_list.into_iter().flatten().all(|stats| owned.contains(stats.slot)));
        assert_valid_slots(&owned);
        assert!(usize::from(owned.len()) <= text.lines().count());
    }
}

/// Converts a word to a reply: an integer, nil or text.
fn word_to_reply(text: &str) -> Reply {
    match text.parse() {
        Ok(number) => Reply::Int(number),
        Err(_) if text == "nil" => Reply::Nil,
        Err(_) => Reply::Text(text.to_owned()),
    }
}

fn field(line: &str) -> (String, Reply) {
    let (name, value) = line.split_once(' ').unwrap_or((line, ""));
    (name.to_owned(), word_to_reply(value))
}

/// Parses `ACL LIST` and `ACL GETUSER`.
fn acl(text: &str) {
    let map: BTreeMap<String, Reply> = text.lines().map(field).collect();
    check_parsed(AclUser::parse(&Reply::Map(map)));
    let lists = |line: &str| match line.split_once(' ') {
        Some((name, values)) => {
            [word_to_reply(name), Reply::List(values.split(' ').map(word_to_reply).collect())]
        }
        None => [word_to_reply(line), Reply::Nil],
    };
    check_parsed(AclUser::parse(&Reply::List(text.lines().flat_map(lists).collect())));
    let list = Reply::List(text.lines().map(|l| Reply::Text(l.to_owned())).collect());
    for (name, line) in check_parsed(parse_acl_list(&list)).unwrap_or_default() {
        assert!(!name.contains(' '), "{name:?}");
        let hashes = acl::password_digests(&line).count();
        assert!(hashes <= line.split_whitespace().count());
        let rules = acl::AclRules::new(line.split_whitespace().map(str::to_owned).collect());
        let _ = (acl::is_on(&line), acl::rules_text(&rules.words));
        acl::is_in_effect(&NodeId::new("n"), &name, Some(&line), &rules, &acl::AppliedValues::new());
    }
}

/// Parses a hex-encoded RDB, ignoring non-hex characters. Reading the values through a small buffer
/// must yield the same entries and result as skipping them.
fn snapshot(text: &str) {
    let digits: Vec<u8> = text.chars().filter_map(|digit| u8::try_from(digit.to_digit(16)?).ok()).collect();
    let bytes: Vec<u8> = digits.as_chunks().0.iter().map(|[high, low]| high << 4 | low).collect();
    let read = |buffer: usize, reads_values: bool| {
        let (mut copy, mut payload, mut entries) = (Vec::new(), Vec::new(), Vec::new());
        let stream = io::BufReader::with_capacity(buffer, bytes.as_slice());
        let result = rdb::Reader::new(stream, &mut copy).and_then(|mut reader| {
            while let Some(entry) = reader.next_entry()? {
                let has_value = matches!(&entry, rdb::Entry::Key(key) if key.foreign_type.is_none());
                entries.push(entry);
                if has_value && reads_values {
                    reader.read_value(&mut payload)?;
                    assert_eq!(
                        rdb::convert_payload(&payload).ok().as_ref(),
                        Some(&payload),
                        "the value should already be fully converted"
                    );
                }
            }
            Ok(())
        });
        assert!(bytes.starts_with(&copy), "the copy should be a prefix of the input");
        assert!(
            payload.capacity() <= MAX_GROWTH * bytes.len() + 64,
            "the allocation should be bounded by the input size"
        );
        (entries, result.map(|()| copy.len()).map_err(|error| error.to_string()))
    };
    let skipped = read(bytes.len().max(1), false);
    assert_eq!(read(7, false), skipped);
    // Only reading a value inspects its contents, so it can find corruption that skipping misses.
    let with_values = read(7, true);
    assert!(with_values == skipped || (with_values.1.is_err() && skipped.0.starts_with(&with_values.0)));
    assert!(skipped.1.err().is_none_or(|message| message.len() < MAX_ERROR_BYTES));
    drop(rdb::convert_payload(&bytes));
}

/// Parses each line as a replicated command, and also uses its first two arguments as a glob pattern
/// and a key.
fn writes(text: &str) {
    for line in text.lines() {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let name = args.first().map_or_default(|name| name.to_ascii_uppercase());
        for major in [8, 9] {
            match Write::parse(&name, &args, Version::new(major, 1, 0)).effect {
                Effect::Command(rewritten) => {
                    assert!(rewritten.len() <= args.len(), "the rewritten command is too long");
                    assert_eq!(rewritten.get(1), args.get(1), "rewriting should keep the key");
                }
                Effect::PerKey(commands) => {
                    assert!(
                        commands.iter().all(|command| command.get(1).is_some_and(|key| args.contains(key)))
                    );
                    assert!(
                        commands.iter().map(Vec::len).sum::<usize>() <= 5 * args.len(),
                        "the rewritten command is too long"
                    );
                }
                _ => {}
            }
        }
        if let [_, pattern, key, ..] = args[..] {
            let (pattern, key) = (pattern.get(..256).unwrap_or(pattern), key.get(..256).unwrap_or(key));
            let escaped: Vec<u8> = key.iter().flat_map(|byte| [b'\\', *byte]).collect();
            assert!(matches_pattern(&escaped, key));
            assert!(
                !matches_pattern(pattern, key)
                    || matches_pattern(&[b"*", pattern].concat(), &[b"x", key].concat())
            );
        }
    }
}

static SCHEMA: LazyLock<Value> = LazyLock::new(|| {
    let crd = serde_json::to_value(api::crd()).unwrap_or_default();
    crd.pointer("/spec/versions/0/schema/openAPIV3Schema").cloned().unwrap_or_default()
});

/// Generates a `ValkeyCluster` from the CRD schema; each byte of the input is one choice.
fn generated_spec(text: &str) {
    let mut bytes = text.bytes();
    let generated = objects::generate_object(&SCHEMA, &mut |n| usize::from(bytes.next().unwrap_or(0)) % n);
    assert_readable(&generated);
    spec(&generated.object.to_string());
}

/// Checks that a schema-valid object can be deserialized. It may only fail where the schema preserves
/// unknown fields, and the error must then name the field.
pub fn assert_readable(generated: &objects::GeneratedObject) {
    let Err(error) = serde_json::from_value::<ValkeyCluster>(generated.object.clone()) else { return };
    let error = error.to_string();
    assert!(generated.has_arbitrary_content, "{error}: {}", generated.object);
    assert!(error.starts_with("spec.") && error.contains(": "), "{error}: {}", generated.object);
}

/// Parses a `ValkeyCluster` and builds its resources, or checks that the validation error has a
/// message.
fn spec(text: &str) {
    let Ok(cr) = serde_json::from_str::<ValkeyCluster>(text) else { return };
    let desired = match api::desired(&cr) {
        Ok(desired) => desired,
        Err(message) => return assert!(message.len() > 10, "{message:?}"),
    };
    assert_eq!(resources::pod_revision(&desired), resources::pod_revision(&desired));
    let files =
        resources::build_config_map(&EffectiveSpec::unadjusted(desired.clone())).data.unwrap_or_default();
    let count_lines = |key: &str| {
        files.values().flat_map(|f| f.lines()).filter(|l| l.split(' ').next() == Some(key)).count()
    };
    // A value with a line break could open a port or load other users.
    assert_eq!(
        (count_lines("port"), count_lines("aclfile"), count_lines("unixsocket")),
        (1, 1, 1),
        "{files:?}"
    );
    for (name, user) in &desired.users {
        assert!(!name.starts_with('_') && !name.contains(char::is_whitespace), "{name:?}");
        let is_unsafe_rule =
            |rule: &String| rule.contains(char::is_whitespace) || rule.starts_with(['>', '<', '#', '!']);
        assert!(!user.rules.iter().any(is_unsafe_rule), "{:?}", user.rules);
    }
    let _ = (resources::build_network_policy(&desired), resources::build_client_service(&desired));
}

/// Parses journal segments separated by form feeds. Both stream parsers must agree on command
/// boundaries, and a replay must cover each slot exactly once, without gaps in the stream.
fn segments(text: &str) {
    drop(parse_first_line::<Envelope>(text.as_bytes()));
    let position = StreamPosition { id: "a".to_owned(), offset: 0 };
    let snapshot = Snapshot { shard: 0, position, slots: Slots::all(), imported_slots: Slots::none() };
    let mut routes = Routes::new(&[snapshot], None);
    for segment in text.split('\x0c').filter_map(|content| Segment::parse(content.into()).ok()) {
        routes.add(&segment.header);
        assert_eq!(segment.chunks().count(), segment.header.chunks.len());
        for (_, bytes) in segment.chunks() {
            let (mut scanner, mut scanned) = (Scanner::at(0), Vec::new());
            drop(bytes.chunks(7).try_for_each(|piece| scanner.scan(piece, |_, end| scanned.push(end))));
            let (mut end, mut split) = (0, Vec::new());
            while let Ok(Some(size)) = split_command(&bytes[end..], &mut Vec::new()) {
                end += size;
                split.push(end as u64);
            }
            assert_eq!(scanned, split);
        }
    }
    // Each leg is a set of slots, with the consecutive stream ranges (pieces) to replay for them.
    let legs = routes.replay(&Slots::all()).owners;
    assert_eq!(legs.iter().map(|leg| leg.slots.len()).sum::<u16>(), SLOTS);
    for pieces in legs.iter().map(|leg| &leg.route.pieces) {
        assert!(!pieces.is_empty() && pieces.iter().all(|piece| piece.from <= piece.until));
        assert!(pieces.windows(2).all(|pair| pair[0].until == pair[1].from));
    }
}
