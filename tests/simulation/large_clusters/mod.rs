//! Simulates operations on 500 shards: an upgrade, 100 additional shards, a zone without power.
//!
//! `SHARDS=<n>` sets the number of shards. The default is 60, because tests are compiled without
//! optimisation.

mod effects;
mod world;

use testkit::large_cluster;
use valkey_cluster_operator::model::Revision;

use world::Large;

fn shards() -> u16 {
    std::env::var("SHARDS")
        .map_or(60, |v| v.parse().unwrap_or_else(|_| panic!("SHARDS is a number, not {v:?}")))
}

/// Checks that most peer lists were inferred: these tests must cover the sampled observation.
fn was_brief(w: &Large) {
    let (inferred, all) = w.inferred;
    println!("{inferred} of {all} reports had a list that was inferred");
    assert!(2 * inferred > all);
}

/// Returns a cluster with every copy of a shard in a zone of its own.
fn cluster(replicas: u16) -> Large {
    Large::new(large_cluster::settled(shards(), replicas))
}

#[test]
fn an_upgrade_stays_within_its_budget() {
    let mut w = cluster(1);
    w.s.desired.max_disrupted_shards = shards() / 4;
    w.s.revision = Revision::new("next");
    w.until_quiet(40 * u32::from(shards()));
    println!("{} shards upgraded in {} passes, {} at one moment", shards(), w.passes, w.most_disrupted);
    assert!(w.most_disrupted <= usize::from(shards() / 4), "{} shards at one moment", w.most_disrupted);
    was_brief(&w);
}

#[test]
fn a_fifth_more_shards_take_their_share_of_the_slots() {
    let mut w = cluster(1);
    w.s.desired.shards = shards() + shards() / 5;
    w.until_quiet(4000);
    println!("{} shards became {} in {} passes", shards(), w.s.desired.shards, w.passes);
    was_brief(&w);
}

#[test]
fn a_zone_without_power_is_made_up_for_elsewhere() {
    let mut w = cluster(2);
    w.loses("z1");
    w.until_quiet(4000);
    println!("{} shards made up for a zone in {} passes", shards(), w.passes);
}
