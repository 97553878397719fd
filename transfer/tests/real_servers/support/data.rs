//! Writes every kind of data, and reads it back in a form that is the same on every version.

use std::collections::{BTreeMap, BTreeSet};

use ring::digest::{Context, SHA256};
use ring::rand::{SecureRandom as _, SystemRandom};
use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_transfer::{Connection, Value};

use super::{Client, Cluster};

/// 2100-01-01 in Unix milliseconds.
const FAR_FUTURE_MS: u64 = 4_102_444_800_000;

/// Writes every value type in every encoding, using only commands that Redis 7.0 supports.
pub(crate) fn fill(cluster: &Cluster) {
    let mut client = cluster.client();
    let many_items = |item: fn(u32) -> String| (0..600).map(item).collect::<Vec<_>>().join(" ");
    let long = "long".repeat(5000);
    client.run(&format!(
        "SET text value; SET 7 7; SET -300 -300; SET 70000 70000; SET huge 9223372036854775807;
         SET {} {long}; SET expiring value PXAT {FAR_FUTURE_MS}; SETBIT bits 1000 1; PFADD sparse a b;
         RPUSH list:small a 1 b; RPUSH list:large {} {long} z; PEXPIREAT list:large {FAR_FUTURE_MS};
         SADD set:numbers 1 -2 70000; SADD set:small a b; SADD set:large {};
         ZADD zset:small 0.1 a -inf b inf c; ZADD zset:large {}; GEOADD places 13.4 52.5 berlin;
         HSET hash:small a 1 b c; HSET hash:large {}; SET {{tag}}a 1; SET {{}}b 2",
        "name".repeat(30),
        many_items(|i| format!("item-{i}-of-the-list")),
        many_items(|i| format!("m{i}")),
        many_items(|i| format!("{i}.25 m{i}")),
        many_items(|i| format!("f{i} {i}")),
    ));
    client.call(&[&b"SET"[..], b"\0\xff\r\n", b"\r\n\0\xfe"]);
    client.call(&["SET", "", ""]);
    for i in 1..=250 {
        client.run(&format!("XADD stream {i}-1 field {i}"));
    }
    client.run(
        "XDEL stream 7-1; XGROUP CREATE stream readers 0; XGROUP CREATE stream idle $;
         XREADGROUP GROUP readers ann COUNT 5 STREAMS stream >; XACK stream readers 2-1;
         XREADGROUP GROUP readers bob COUNT 3 STREAMS stream >; XGROUP CREATECONSUMER stream idle eve;
         XGROUP CREATE stream:empty readers $ MKSTREAM",
    );
    for i in 0..50 {
        client.run(&format!("SET key:{i} {i}"));
    }
    let library = "#!lua name=shop\nredis.register_function('one', function() return 1 + 0 + 0 + 0 + 0 end)";
    client.call_all(&["FUNCTION", "LOAD", library]);
}

/// Writes data that requires Valkey 9: expiring hash fields, and keys in database 3.
pub(crate) fn fill_valkey_9(cluster: &Cluster) {
    let mut client = cluster.client();
    client.run(&format!("HSET fields a 1 b 2 c 3; HPEXPIREAT fields {FAR_FUTURE_MS} FIELDS 2 a c"));
    client.call_all(&["SELECT", "3"]);
    client.run(&format!("SET text other; SADD third a b; SET key:1 third PXAT {FAR_FUTURE_MS}"));
}

/// Writes 48 MiB to the first shard, which is more than fits into two 8 MiB backup parts plus the socket
/// buffers. A snapshot therefore cannot finish while an upload is blocked.
pub(crate) fn fill_large(cluster: &Cluster) {
    let mut client = cluster.client();
    for i in 0..48 {
        client.run(&format!("SETRANGE {{b}}{i} {} {i}", 1 << 20));
    }
}

/// Returns a comparable summary of each key, under `DATABASE KEY`, and one of all functions, under `libraries`.
pub(crate) fn contents(cluster: &Cluster) -> BTreeMap<String, String> {
    contents_at(cluster.client())
}

/// Like [`contents`], for the servers that `client` is connected to.
pub(crate) fn contents_at(client: Client) -> BTreeMap<String, String> {
    let (mut summaries, mut libraries) = (BTreeMap::new(), BTreeSet::new());
    for mut node in client.0 {
        for database in node.info(&["keyspace"]).unwrap().used_databases() {
            node.call(&["SELECT", &database.to_string()]).unwrap();
            for key in flatten_reply(&node.call(&["KEYS", "*"]).unwrap()) {
                summaries.insert(format!("{database} {}", key.escape_ascii()), describe(&mut node, &key));
            }
        }
        let mut texts = flatten_reply(&node.call(&["FUNCTION", "LIST", "WITHCODE"]).unwrap());
        texts.retain(|text| text.starts_with(b"#!"));
        texts.sort();
        libraries.insert(digest(&texts));
    }
    summaries.insert("libraries".to_owned(), Vec::from_iter(libraries).join(" "));
    summaries
}

#[track_caller]
pub(crate) fn assert_equal(cluster: &Cluster, expected: &BTreeMap<String, String>) {
    let actual = contents(cluster);
    let names: BTreeSet<_> = actual.keys().chain(expected.keys()).collect();
    let pairs = names.into_iter().map(|name| (name, expected.get(name), actual.get(name)));
    let different: Vec<_> = pairs.filter(|(_, expected, actual)| expected != actual).take(10).collect();
    assert!(different.is_empty(), "keys differ (name, expected, found): {different:#?}");
}

/// Returns a key's type, expiry and content digest. `DUMP` is unsuitable because it can differ for
/// equal values.
fn describe(node: &mut Connection, key: &[u8]) -> String {
    let mut query = |name_args: &str, extra_args: &[&[u8]]| {
        let command = name_args.split(' ').map(str::as_bytes).chain([key]).chain(extra_args.iter().copied());
        node.call(&command.collect::<Vec<_>>())
    };
    let (kind, expiry) = (query("TYPE", &[]).unwrap().text(), query("PEXPIRETIME", &[]).unwrap());
    let sorted = |reply: Value| Vec::from_iter(BTreeSet::from_iter(flatten_reply(&reply)));
    let mut content = Vec::new();
    match kind.as_str() {
        "string" => content = flatten_reply(&query("GET", &[]).unwrap()),
        "list" => content = flatten_reply(&query("LRANGE", &[b"0", b"-1"]).unwrap()),
        "set" => content = sorted(query("SMEMBERS", &[]).unwrap()),
        "zset" => {
            for pair in query("ZRANGE", &[b"0", b"-1", b"WITHSCORES"]).unwrap().items().chunks(2) {
                content.push(format!("{} {}", pair[0].text(), pair[1].text().parse::<f64>().unwrap()).into());
            }
        }
        "hash" => {
            let fields = sorted(query("HKEYS", &[]).unwrap());
            let (count, names) = (fields.len().to_string(), fields.iter().map(Vec::as_slice));
            let listed: Vec<&[u8]> = [b"FIELDS", count.as_bytes()].into_iter().chain(names).collect();
            // A server without `HPEXPIRETIME` has no expiring fields, so use -1 (no expiry) for each.
            let times = query("HPEXPIRETIME", &listed)
                .map_or(vec![b"-1".to_vec(); fields.len()], |t| flatten_reply(&t));
            content = [flatten_reply(&query("HMGET", &listed[2..]).unwrap()), times, fields.clone()].concat();
        }
        "stream" => {
            content = flatten_reply(&query("XRANGE", &[b"-", b"+"]).unwrap());
            let info = flatten_reply(&query("XINFO STREAM", &[]).unwrap());
            content.extend(info.into_iter().skip_while(|item| item != b"last-generated-id").take(6));
            for group in query("XINFO GROUPS", &[]).unwrap().items() {
                content.extend(flatten_reply(group).into_iter().take(8));
                let name = group.items()[1].text();
                for entry in query("XPENDING", &[name.as_bytes(), b"-", b"+", b"1000000"]).unwrap().items() {
                    // Keep the ID, consumer and delivery count, but not the idle time.
                    content.extend([0, 1, 3].iter().flat_map(|i| flatten_reply(&entry.items()[*i])));
                }
            }
        }
        "note-text" => content = flatten_reply(&query("NOTE.GET", &[]).unwrap()),
        other => panic!("{} has the type {other}", key.escape_ascii()),
    }
    format!("{kind} {} {}", flatten_reply(&expiry)[0].escape_ascii(), digest(&content))
}

fn flatten_reply(reply: &Value) -> Vec<Vec<u8>> {
    match reply {
        Value::Text(text) => vec![text.clone()],
        Value::Number(number) => vec![number.to_string().into()],
        Value::List(items) => items.iter().flat_map(flatten_reply).collect(),
        Value::Nil | Value::Error(_) => vec![Vec::new()],
    }
}

fn digest(values: &[Vec<u8>]) -> String {
    let mut hash = Context::new(&SHA256);
    for value in values {
        hash.update(&(value.len() as u64).to_le_bytes());
        hash.update(value);
    }
    hex::encode(&hash.finish().as_ref()[..8])
}

/// Returns a hash tag, with its braces, that maps to a shard of a cluster whose slots have not moved.
pub(crate) fn tag_of(cluster: &Cluster, shard: usize) -> String {
    let slots = Slots::share(shard.try_into().unwrap(), cluster.primaries.len().try_into().unwrap());
    (0..u16::MAX)
        .map(|number| format!("{{{number}}}"))
        .find(|tag| slots.contains(slot_of(tag.as_bytes())))
        .unwrap()
}

/// Returns bytes that cannot be compressed.
pub(crate) fn random_bytes(count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    SystemRandom::new().fill(&mut bytes).unwrap();
    bytes
}

/// Writes `count` keys to a shard, each with `size` bytes that cannot be compressed.
pub(crate) fn fill_shard(cluster: &Cluster, shard: usize, (count, size): (usize, usize)) {
    let (tag, mut node) = (tag_of(cluster, shard), super::connect(cluster.primaries[shard].addr()));
    for number in 0..count {
        node.call(&[b"SET", format!("{tag}{size}:{number}").as_bytes(), &random_bytes(size)]).unwrap();
    }
}
