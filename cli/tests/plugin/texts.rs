//! Amounts, sentences and tables.

use k8s_openapi::jiff::Timestamp;
use kubectl_valkey::render::table::{Cell, table};
use kubectl_valkey::render::text::{Entry, age, bytes, counted, duration, labelled};
use kubectl_valkey::render::{Look, Tone};

#[test]
fn amounts_have_a_unit_that_fits() {
    assert_eq!([119, 120, 7200, 200_000].map(duration), ["119 s", "2 min", "2 h", "2 d"]);
    assert_eq!([5, 1536, 5_153_960_755].map(bytes), ["5 B", "1.5 KiB", "4.7 GiB"]);
    assert_eq!([counted(1, "Pod"), counted(0, "Pod")], ["1 Pod", "0 Pods"]);
    let (early, late) = (Timestamp::from_second(10).unwrap(), Timestamp::from_second(70).unwrap());
    assert_eq!([age(early, late), age(late, early)], ["60 s", "0 s"]);
}

#[test]
fn a_sentence_is_broken_between_words_on_a_terminal_only() {
    let look = Look::plain(Timestamp::UNIX_EPOCH);
    let sentence = "one two three four five six seven eight nine ten";
    let entries = [sentence, "eleven"].map(|text| Entry::new(Tone::Plain, "Waiting", text));
    let whole = [format!("Waiting    {sentence}"), "           eleven".to_owned()];
    assert_eq!(labelled(&look, &entries), whole);
    let narrow = Look { width: Some(47), ..look };
    let lines = labelled(&narrow, &entries);
    let broken = "Waiting    one two three four five six seven";
    assert_eq!(lines, [broken, "             eight nine ten", "           eleven"]);
}

#[test]
fn columns_that_do_not_fit_are_cut() {
    let rows: [Vec<Cell>; 2] =
        [vec!["0".into(), "valkey-c-0-0".into(), "w1".into()], vec!["".into(), "b".into()]];
    let look = Look::plain(Timestamp::UNIX_EPOCH);
    let head = ["SHARD", "MEMBER", "WORKER"];
    let whole = ["SHARD  MEMBER        WORKER", "0      valkey-c-0-0  w1", "       b"];
    assert_eq!(table(&look, &head, &rows), whole);
    let cut = table(&Look { width: Some(26), ..look }, &head, &rows);
    assert_eq!(cut, ["SHARD  MEMBER", "0      valkey-c-0-0", "       b"]);
    assert_eq!(table(&Look { width: Some(1), ..look }, &head, &rows), ["SHARD", "0", ""]);
}
