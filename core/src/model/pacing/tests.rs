//! Runs the pacer against a model of a forking primary, millisecond by millisecond.

use std::collections::BTreeMap;

use super::*;
use crate::model::memory_budget::MemoryBudget;
use crate::model::resident::CODE_BYTES;

const MIB: u64 = 1 << 20;
/// The limits of a full node with the default settings.
const FULL_128_MIB: ForkLimits = ForkLimits {
    memory: 128 * MIB,
    replica_buffer: 15 * MIB,
    copy: 83 * MIB,
    page_size: PageSize::Kib4,
    after_fork_failure: false,
};

/// The parameters of a simulated primary and its write load.
#[derive(Clone, Copy, Debug)]
struct Scenario {
    limit: u64,
    /// Memory usage as a percentage of `maxmemory`.
    fill_percent: u64,
    /// Size of a value, in bytes.
    value_bytes: u64,
    /// Writes per millisecond while clients are not paused.
    writes: u64,
    /// Writes that paused clients have sent, and that run at once in the next admission.
    queued: u64,
    /// The child's throughput, in bytes per millisecond.
    speed: u64,
    page_size: PageSize,
    after_fork_failure: bool,
    /// For how many milliseconds each write copies only one page instead of three.
    cheap_ms: u64,
    /// The number of replicas, each of which keeps its socket's send buffer full.
    receivers: u64,
}

/// The result of a simulated full sync.
#[derive(Default, Debug)]
struct Run {
    /// The highest memory usage during the fork, in bytes.
    peak: u64,
    /// Bytes written during the fork, which stay in the replica buffer.
    buffered: u64,
    /// The longest time without any write.
    longest_gap_ms: u64,
    paused_ms: u64,
    aborted: Option<GuardFailure>,
}

/// Simulates a full sync that forks after 10 ms. Each write copies its value and, by default, three pages.
fn copy(load: Scenario) -> Run {
    let budget = MemoryBudget::new(load.limit, &BTreeMap::new());
    let data = budget.data / 100 * load.fill_percent;
    let limits = ForkLimits {
        memory: load.limit,
        replica_buffer: budget.replica_buffer,
        copy: data,
        page_size: load.page_size,
        after_fork_failure: load.after_fork_failure,
    };
    let (mut pacer, mut run) = (Pacer::default(), Run::default());
    let mut now =
        ForkSample { resident: data + data / 20 + 12 * MIB, allocated: data, ..ForkSample::default() };
    now.receivers = load.receivers;
    let (mut copied, mut reported_at, mut written_at) = (0, 0, 0);
    let end = 10 + data / load.speed;
    while now.at_ms < end {
        let (wait_ms, admit_ms) = match pacer.pace(now, &limits) {
            Pace::Free => (0, 10),
            Pace::Slowed { wait_ms, admit_ms } => (wait_ms, admit_ms),
            Pace::Held => (20, 0),
            Pace::Abort(why) => return Run { aborted: Some(why), ..run },
        };
        run.paused_ms += wait_ms;
        now.at_ms += wait_ms;
        run.longest_gap_ms = run.longest_gap_ms.max(now.at_ms - written_at);
        now.at_ms += admit_ms;
        written_at = if admit_ms > 0 { now.at_ms } else { written_at };
        let writes = load.writes * admit_ms + if admit_ms > 0 { load.queued } else { 0 };
        now.changes += writes;
        now.written += writes * load.value_bytes;
        if now.at_ms >= 10 {
            let pages = if now.at_ms < load.cheap_ms { 1 } else { 3 };
            let page_bytes = pages * load.page_size.bytes();
            copied = data.min(copied + writes * (page_bytes + load.value_bytes));
            run.buffered += writes * load.value_bytes;
            run.peak = run.peak.max(now.resident - CODE_BYTES + copied + load.receivers * 4 * MIB);
            let child = now.child.get_or_insert_default();
            if now.at_ms >= reported_at + 1000 {
                (reported_at, child.copied, child.percent_done) = (now.at_ms, copied, now.at_ms * 100 / end);
            }
            child.copied_age_ms = (now.at_ms - reported_at) / 1000 * 1000 + 1000;
        }
    }
    run
}

const FULL_MEMORY: Scenario = Scenario {
    limit: 1024 * MIB,
    fill_percent: 100,
    value_bytes: 100,
    writes: 200,
    queued: 0,
    speed: 50_000,
    page_size: PageSize::Kib4,
    after_fork_failure: false,
    cheap_ms: 0,
    receivers: 1,
};

#[test]
fn bounds_memory_buffer_and_write_latency() {
    for limit in [128 * MIB, 1024 * MIB, 48 << 30] {
        for (value_bytes, writes) in [(100, 200), (12_000, 40), (1 << 20, 1)] {
            for (fill_percent, speed) in [(100, 50_000), (100, 300_000), (60, 100_000), (10, 100_000)] {
                let load = Scenario { limit, fill_percent, value_bytes, writes, speed, ..FULL_MEMORY };
                let run = copy(load);
                assert!(run.aborted.is_none() && run.peak < limit, "{load:?}: {run:?}");
                let buffer = MemoryBudget::new(limit, &BTreeMap::new()).replica_buffer;
                assert!(run.buffered <= buffer && run.longest_gap_ms < 1000, "{load:?}: {run:?}");
            }
        }
    }
}

#[test]
fn writes_to_large_pages_fit() {
    for page_size in [PageSize::Kib16, PageSize::Kib64] {
        for limit in [128 * MIB, 1024 * MIB, 16 << 30] {
            for writes in [1, 20, 200] {
                let load = Scenario { limit, writes, page_size, ..FULL_MEMORY };
                let run = copy(load);
                assert!(run.aborted.is_none() && run.peak < limit, "{load:?}: {run:?}");
            }
        }
    }
}

#[test]
fn charges_and_growth_rate_scale_with_the_page_size() {
    let sizes = [PageSize::Kib4, PageSize::Kib64];
    assert_eq!(sizes.map(bytes_per_change), [16 << 10, 256 << 10]);
    assert_eq!(sizes.map(fastest_growth), [4 * MIB, 64 * MIB]);
}

#[test]
fn cheap_writes_use_most_of_the_free_memory() {
    let run = copy(Scenario { cheap_ms: u64::MAX, ..FULL_MEMORY });
    let before = copy(Scenario { writes: 0, ..FULL_MEMORY }).peak;
    let used_percent = (run.peak - before) * 100 / (FULL_MEMORY.limit - before);
    assert!((60..95).contains(&used_percent), "{used_percent}%: {run:?}");
}

#[test]
fn writes_that_become_expensive_still_fit() {
    for limit in [128 * MIB, 1024 * MIB, 16 << 30] {
        let copy_ms = MemoryBudget::new(limit, &BTreeMap::new()).data / FULL_MEMORY.speed;
        for percent in (5..100).step_by(7) {
            let load = Scenario { limit, cheap_ms: copy_ms * percent / 100, ..FULL_MEMORY };
            let run = copy(load);
            assert!(run.aborted.is_none() && run.peak < limit - limit / MARGIN_DIVISOR, "{load:?}: {run:?}");
            assert!(run.longest_gap_ms < 2000, "{load:?}: {run:?}");
        }
    }
}

#[test]
fn full_socket_buffers_leave_the_margin_unused() {
    for limit in [128 * MIB, 256 * MIB] {
        for receivers in 1..=3 {
            let load = Scenario { limit, receivers, writes: 50, speed: 10_000, ..FULL_MEMORY };
            let run = copy(load);
            assert!(run.aborted.is_none() && run.buffered > 0, "{load:?}: {run:?}");
            assert!(run.peak < limit - limit / MARGIN_DIVISOR, "{load:?}: {run:?}");
        }
    }
}

#[test]
fn each_receiver_takes_4_mib_from_writes_but_never_prevents_the_fork() {
    let limits = FULL_128_MIB;
    let decide = |receivers| {
        let mut pacer = Pacer::default();
        let pace =
            pacer.pace(ForkSample { allocated: 96 * MIB, receivers, ..ForkSample::default() }, &limits);
        (pacer.free_memory.unwrap() / MIB, pace)
    };
    assert_eq!([0, 1, 2, 3].map(|receivers| decide(receivers).0), [21, 21, 17, 13]);
    assert_eq!(decide(8), (0, Pace::Held));
}

#[test]
fn unthrottled_limit_matches_the_pacer() {
    for server in [20 * MIB, 690 * MIB, 40 << 30] {
        let (buffer, sample) = (server / 5, ForkSample { allocated: server, ..ForkSample::default() });
        let pace = |memory| {
            let limits = ForkLimits {
                memory,
                replica_buffer: buffer,
                copy: server,
                page_size: PageSize::Kib4,
                after_fork_failure: false,
            };
            Pacer::default().pace(sample, &limits)
        };
        assert_eq!(pace(unthrottled_limit(server, buffer)), Pace::Free);
        assert_ne!(pace(unthrottled_limit(server, buffer) - 4096), Pace::Free);
    }
}

#[test]
fn light_writes_are_not_delayed() {
    assert_eq!(copy(Scenario { writes: 1, fill_percent: 70, ..FULL_MEMORY }).paused_ms, 0);
    assert_eq!(copy(Scenario { fill_percent: 20, speed: 200_000, ..FULL_MEMORY }).paused_ms, 0);
    assert!(copy(FULL_MEMORY).paused_ms > 0);
}

#[test]
fn cautious_mode_lowers_peak_memory() {
    let short = Scenario { speed: 500_000, ..FULL_MEMORY };
    assert!(copy(Scenario { after_fork_failure: true, ..short }).peak < copy(short).peak);
}

#[test]
fn oversized_queue_keeps_writes_paused() {
    let limits = FULL_128_MIB;
    let forked = ForkSample { resident: 99 * MIB, child: Some(Child::default()), ..ForkSample::default() };
    let pace_with_queue = |queued: u64| {
        let mut pacer = Pacer::default();
        pacer.pace(forked, &limits);
        pacer.pace(ForkSample { at_ms: 2, changes: 100, written: 14_000, ..forked }, &limits);
        pacer.check_queues(queued, &limits)
    };
    assert!(matches!(pace_with_queue(14_000), Pace::Slowed { .. }));
    assert_eq!(pace_with_queue(1_400_000), Pace::Held);
}

#[test]
fn only_replica_lag_throttles_without_fork() {
    let limits = ForkLimits { copy: 0, after_fork_failure: true, ..FULL_128_MIB };
    let sample = |replica_lag_bytes| ForkSample {
        resident: 126 * MIB,
        replica_lag_bytes,
        is_replication_only: true,
        ..ForkSample::default()
    };
    assert_eq!(Pacer::default().pace(sample(MIB), &limits), Pace::Free);
    assert_eq!(
        Pacer::default().pace(sample(8 * MIB), &limits),
        Pace::Slowed { wait_ms: CATCH_UP_MS, admit_ms: 1 }
    );
}

#[test]
fn aborts_fork_that_cannot_fit() {
    assert_eq!(copy(Scenario { fill_percent: 150, ..FULL_MEMORY }).aborted, Some(GuardFailure::NoRoom));
    let endless = copy(Scenario { limit: 128 * MIB, speed: 100, ..FULL_MEMORY });
    assert_eq!(endless.aborted, Some(GuardFailure::TooSlow));
    assert!(endless.peak < 128 * MIB);
}

#[test]
fn spreads_admissions_for_deep_pipelines() {
    // Only five or six admissions fit into about 1Gi, so the longest pause depends on planning the right number.
    let around_1gi = (992..=1056).step_by(4).map(|mib| (mib * MIB, 2_500));
    for (limit, queued) in around_1gi.chain([(8 << 30, 10_000)]) {
        let load = Scenario { limit, queued, ..FULL_MEMORY };
        let copy_ms = MemoryBudget::new(limit, &BTreeMap::new()).data / load.speed;
        let run = copy(load);
        assert!(run.aborted.is_none() && run.peak < limit, "{load:?}: {run:?}");
        assert!(run.longest_gap_ms < copy_ms / 3, "{load:?}: {run:?} in {copy_ms} ms");
    }
}
