//! Tests for number formatting, word wrapping and tables.

use k8s_openapi::jiff::Timestamp;
use kubectl_valkey::render::table::{Cell, render_table};
use kubectl_valkey::render::text::{
    Entry, format_age, format_bytes, format_count, format_duration, render_entries,
};
use kubectl_valkey::render::{Style, Tone};

#[test]
fn formats_values_with_suitable_units() {
    assert_eq!([119, 120, 7200, 200_000].map(format_duration), ["119 s", "2 min", "2 h", "2 d"]);
    assert_eq!([5, 1536, 5_153_960_755].map(format_bytes), ["5 B", "1.5 KiB", "4.7 GiB"]);
    assert_eq!([format_count(1, "Pod"), format_count(0, "Pod")], ["1 Pod", "0 Pods"]);
    let (early, late) = (Timestamp::from_second(10).unwrap(), Timestamp::from_second(70).unwrap());
    assert_eq!([format_age(early, late), format_age(late, early)], ["60 s", "0 s"]);
}

#[test]
fn wraps_text_only_on_terminals() {
    let style = Style::plain(Timestamp::UNIX_EPOCH);
    let sentence = "one two three four five six seven eight nine ten";
    let entries = [sentence, "eleven"].map(|text| Entry::new(Tone::Plain, "Waiting", text));
    let full_width = [format!("Waiting    {sentence}"), "           eleven".to_owned()];
    assert_eq!(render_entries(&style, &entries), full_width);
    let narrow = Style { width: Some(47), ..style };
    let lines = render_entries(&narrow, &entries);
    let first_line = "Waiting    one two three four five six seven";
    assert_eq!(lines, [first_line, "             eight nine ten", "           eleven"]);
}

#[test]
fn drops_columns_that_do_not_fit() {
    let rows: [Vec<Cell>; 2] =
        [vec!["0".into(), "valkey-c-0-0".into(), "w1".into()], vec!["".into(), "b".into()]];
    let style = Style::plain(Timestamp::UNIX_EPOCH);
    let head = ["SHARD", "MEMBER", "WORKER"];
    let full_width = ["SHARD  MEMBER        WORKER", "0      valkey-c-0-0  w1", "       b"];
    assert_eq!(render_table(&style, &head, &rows), full_width);
    let truncated = render_table(&Style { width: Some(26), ..style }, &head, &rows);
    assert_eq!(truncated, ["SHARD  MEMBER", "0      valkey-c-0-0", "       b"]);
    assert_eq!(render_table(&Style { width: Some(1), ..style }, &head, &rows), ["SHARD", "0", ""]);
}
