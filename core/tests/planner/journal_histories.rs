//! Runs the journal against random cluster histories. After a power failure at any point, a replay must contain every
//! confirmed write.

mod model;

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::transfer::journal::Span;

use self::model::{Counters, History, Shard, counters_after, single_slot};

#[test]
fn confirmed_writes_survive_power_failure() {
    let (seeds, mut confirmations) = (std::env::var("SEEDS").map_or(100, |text| text.parse().unwrap()), 0);
    for seed in 0..seeds {
        let mut history = History::new(seed);
        for step in 0..400 {
            history.step();
            if step % 50 == 49 {
                history.assert_index_is_enough(&format!("seed {seed}, step {step}"));
            }
            let Some((counters, _)) = history.restored_counters() else { continue };
            for (slot, value) in &history.confirmed {
                assert!(
                    counters.get(slot) >= Some(value),
                    "seed {seed}, step {step}: slot {slot} lacks {value}\n{}",
                    history.describe_slot_history(*slot)
                );
            }
        }
        confirmations += history.confirmations;
        history.settle();
        let current: Counters =
            history.shards.iter().flat_map(|shard| counters_after(&shard.stream)).collect();
        assert!(
            history.pod.recorder.is_whole(),
            "seed {seed}: the journal did not recover: {:?}",
            history.pod.recorder.stale_primaries()
        );
        assert_eq!(history.restored_counters(), Some((current, true)), "seed {seed}");
    }
    assert!(confirmations as u64 > 10 * seeds, "only {confirmations} writes were confirmed");
}

#[test]
fn empty_shard_restart_requires_new_snapshot() {
    for crashes in [false, true] {
        let mut history = History::new(0);
        history.shards[1].stream.push((1, Some(7)));
        history.settle();
        history.pod.read_offsets.remove("1");
        history.pod.recorder.note_disconnected("1", history.now);
        if crashes {
            history.crash_pod();
        }
        history.now = history.now.plus_ms(3_000);
        history.shards[1] = Shard { id: "new".to_owned(), ..Shard::default() };
        history.catch_up();
        (history.shards[1].slots, history.shards[1].epoch) = (single_slot(1), 9);
        (0..2).for_each(|_| history.catch_up());
        assert_eq!(history.restored_counters(), Some((Counters::from([(1, 7)]), false)));
        assert!(history.pod.recorder.needs_snapshot());
    }
}

#[test]
fn first_confirmation_after_failover_needs_all_shards() {
    let mut history = History::new(0);
    history.settle();
    assert!(history.pod.recorder.are_shards_independent());
    history.fail_over(0);
    let promoted = history.primary(0);
    history.pod.recorder.resume(&promoted, history.now);
    history.pod.recorder.observe(&[promoted], &[], history.now);
    assert!(!history.pod.recorder.are_shards_independent());
}

#[test]
fn slot_that_leaves_a_slowly_read_shard_is_untimed_until_its_next_claim() {
    let mut history = History::new(0);
    history.settle();
    let last_claim = history.now;
    let observe = |history: &mut History| {
        history.now = history.now.plus_ms(100);
        let primaries = [history.primary(1), history.primary(2)];
        history.pod.recorder.observe(&primaries, &[], history.now);
    };
    history.shards[1].stream.push((1, Some(7)));
    observe(&mut history);
    history.shards[1].slots = Slots::none();
    history.shards[2].stream.push((1, Some(7)));
    (history.shards[2].slots, history.shards[2].epoch) = (single_slot(1), 9);
    observe(&mut history);
    let moved = history.now;
    observe(&mut history);
    history.read(2);
    history.store_segment();
    assert_eq!(history.last_header().timeline.untimed, [Span { from: last_claim, until: moved }]);
}
