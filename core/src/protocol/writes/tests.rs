//! Tests the translation of replicated commands, in the form that Redis 8.8 and Valkey 9.1 send to a replica.

use super::*;

/// Returns the commands that replay a write, and whether the original uses a feature that Valkey lacks.
fn translate(command: &str, target_major: u16) -> (String, bool) {
    let args: Args<'_> = command.split(' ').map(str::as_bytes).collect();
    let write = Write::parse(&args[0].to_ascii_uppercase(), &args, Version::new(target_major, 1, 0));
    let text = |args: &[&[u8]]| String::from_utf8(args.join(&b' ')).unwrap();
    let commands = match write.effect {
        Effect::Command(args) => text(&args),
        Effect::PerKey(all) => all.iter().map(|args| text(args)).collect::<Vec<_>>().join("; "),
        Effect::DeleteEntries(deletion) => format!("{:?} {}", deletion.references, text(deletion.ids)),
        Effect::Impossible(key) => format!("impossible for {}", text(&[key])),
        other => format!("{other:?}"),
    };
    (commands, write.unsupported.is_some())
}

#[test]
fn strips_conditions_from_supported_commands() {
    for (command, expected) in [
        ("MSETEX 2 a 1 b 2 NX PXAT 5", "SET a 1 PXAT 5; SET b 2 PXAT 5"),
        ("msetex 1 NX XX KEEPTTL", "SET NX XX KEEPTTL"),
        ("MSETNX a 1 b 2", "SET a 1; SET b 2"),
        ("unlink a b", "UNLINK a; UNLINK b"),
        ("SET IFNE IFEQ ifeq IFNE KEEPTTL", "SET IFNE IFEQ KEEPTTL"),
        (
            "XADD s NOMKSTREAM MAXLEN = 5 LIMIT 9 1-1 LIMIT ACKED",
            "XADD s NOMKSTREAM MAXLEN = 5 1-1 LIMIT ACKED",
        ),
        ("HSETEX FIELDS KEEPTTL FIELDS 1 a 2.5", "HSETEX FIELDS KEEPTTL FIELDS 1 a 2.5"),
    ] {
        assert_eq!(translate(command, 9), (expected.to_owned(), false));
    }
    assert_eq!(translate("HSETEX h KEEPTTL FIELDS 1 PX 2.5", 8), ("HSET h PX 2.5".to_owned(), false));
}

#[test]
fn flags_and_converts_redis_only_commands() {
    for (command, expected) in [
        ("DELEX a", "DEL a"),
        ("SET a 4 IFDNE 00", "SET a 4"),
        ("XADD s IDMPAUTO p 1-1 a 2", "XADD s 1-1 a 2"),
        ("XADD s ACKED IDMP p i 1-1 a 2", "XADD s 1-1 a 2"),
        ("XTRIM s MAXLEN 5 KEEPREF", "XTRIM s MAXLEN 5"),
        ("XTRIM s MINID 5 DELREF", "impossible for s"),
        ("HSETEX h FIELDS 1 q 1 PXAT 5", "HSETEX h PXAT 5 FIELDS 1 q 1"),
        ("HPEXPIREAT h 5 FIELDS 1 c GT", "HPEXPIREAT h 5 GT FIELDS 1 c"),
        ("XACKDEL s g IDS 2 1-1 2-1 ACKED", "Respect 1-1 2-1"),
        ("XDELEX s DELREF IDS 1 1-1", "Delete 1-1"),
        ("XDELEX s IDS 99999999999999999 1-1", "impossible for s"),
        ("BITOP DIFF x a b", "impossible for x"),
    ] {
        assert_eq!(translate(command, 9), (expected.to_owned(), true));
    }
    assert_eq!(translate("HPEXPIREAT h 5 FIELDS 1 c", 8), ("impossible for h".to_owned(), true));
}
