//! Tests the migration of slots key by key.

mod databases;
mod interrupt;
mod kinds;

use super::*;

#[test]
fn a_large_key_gets_two_seconds_by_default_and_else_the_node_timeout() {
    let seconds_with = |timeout| time_for_large_key(Duration::from_secs(timeout)).as_secs();
    assert_eq!([1, 2, 6, 30].map(seconds_with), [1, 2, 2, 30]);
}
