//! Tests data types and commands that differ between Redis 8 and Valkey.

use valkey_cluster_transfer::Value;

use crate::support::import::{Import, filter, follow, import_once, source_at, start_target};
use crate::support::{Cluster, assert_equal, assert_refused, contents, fill, redis, wait_until, when_ready};

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_8"]
fn converts_redis_8_streams_and_expiring_fields() {
    let [source, target, valkey_8] = when_ready([
        Cluster::standalone(&redis(8), 0),
        start_target("9.", (2, 1)),
        start_target("8.1", (1, 0)),
    ]);
    let (mut client, imported) = (source.client(), source_at(&source.primaries[0]));
    fill(&source);
    client.run(
        "XADD jobs IDMP producer first * a 1; HSET hash:once a 1; HEXPIRE hash:once 900 FIELDS 1 a;
         HPERSIST hash:once FIELDS 1 a",
    );
    import_once(&valkey_8.task(), &imported).unwrap();
    assert_equal(&valkey_8, &contents(&source));

    client.run(
        "HSETEX cart EX 900 FIELDS 3 a -70000 -5 9223372036854775807 c 300; HSET cart d 1;
         HEXPIRE hash:large 900 FIELDS 1 f1; HEXPIRE hash:large 90000 FIELDS 2 f2 f3",
    );
    let copy = |_: &Import| {
        for key in ["cart", "hash:large", "stream"] {
            let Value::Text(payload) = client.run(&format!("DUMP {key}")) else { panic!("no payload") };
            client.call(&[b"RESTORE", format!("copy:{key}").as_bytes(), b"0", &payload]);
        }
    };
    follow(&target.task(), &imported, copy).unwrap();
    assert_equal(&target, &contents(&source));
    let refusal = import_once(&valkey_8.task(), &imported).unwrap_err().to_string();
    assert!(refusal.contains("\"cart\"") && refusal.contains("\"hash:large\""), "{refusal}");
    assert!(
        refusal.ends_with("(a hash with expiring fields; set spec.image to Valkey 9.0 or newer)"),
        "{refusal}"
    );

    // An entry released with `XNACK` must stay claimable on the target, even with a minimum idle time of 1 h.
    client.run("XNACK stream readers FAIL IDS 1 3-1");
    import_once(&target.task(), &imported).unwrap();
    let claimed = target.client().run("XAUTOCLAIM stream readers eve 3600000 0 JUSTID");
    assert_eq!(claimed.items()[1], Value::List(vec![Value::Text(b"3-1".to_vec())]));
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_8"]
fn lists_and_excludes_unsupported_redis_8_keys() {
    let [source, target] = when_ready([Cluster::standalone(&redis(8), 0), start_target("9.", (2, 0))]);
    let (mut client, mut imported) = (source.client(), source_at(&source.primaries[0]));
    client.run(
        "SET kept 1; ARSET array:1 0 text 7 3.5 a-text-that-is-too-long-to-be-small; ARINSERT array:2 x;
         VADD vectors VALUES 2 1 1 element",
    );
    for refusal in [import_once(&target.task(), &imported), follow(&target.task(), &imported, |_| {})] {
        let refusal = refusal.unwrap_err().to_string();
        for message in [
            "spec.restore.excludeKeys",
            "\"array:1\"",
            "\"array:2\"",
            "\"vectors\" (the Redis module type vectorset",
        ] {
            assert!(refusal.contains(message) && !refusal.contains("spec.modules"), "{refusal}");
        }
    }
    imported.settings.filter = filter(&["array:*", "vectors"], &[]);
    let write =
        |_: &Import| drop(client.run("ARSET array:3 0 x; VADD vectors VALUES 2 0 1 other; INCR kept"));
    let loaded = follow(&target.task(), &imported, write).unwrap();
    assert_eq!((loaded.keys, loaded.excluded_keys, loaded.warning), (1, 3, None));
    let refusal = follow(&target.task(), &imported, |_| drop(client.run("ARSET other 0 x")));
    assert_refused(refusal, "has no command ARSET; it modified \"other\"");
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_8"]
fn translates_and_counts_redis_8_commands() {
    let [source, target] = when_ready([Cluster::standalone(&redis(8), 0), start_target("9.", (2, 0))]);
    let write = |import: &Import| {
        source.client().run(
            "MSETEX 2 a 1 b 2 EX 5000; SET a 3 IFNE 2; XGROUP CREATE jobs g 0 MKSTREAM; XADD jobs 1-1 a 1;
             XADD jobs IDMPAUTO producer * a 2; XREADGROUP GROUP g ann STREAMS jobs >; XACKDEL jobs g IDS 1 1-1",
        );
        wait_until("all commands are counted", || {
            import.report().findings.readiness.unsupported_commands == 3
        });
        assert!(
            import
                .report()
                .findings
                .readiness
                .examples
                .contains(&r#"XACKDEL on "jobs" (not in Valkey)"#.to_owned())
        );
    };
    follow(&target.task(), &source_at(&source.primaries[0]), write).unwrap();
    assert_equal(&target, &contents(&source));
}
