//! The script events that make a link between workers slow, flapping or broken, and that repair it.

use std::fmt;

/// A fault of a link, or its end. The numbers are workers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkAction {
    /// The replicas and journal Pods on the worker receive only half of what clients write. The cluster bus and the
    /// operator's queries are unaffected.
    Slow(u16),
    /// Ends [`LinkAction::Slow`].
    Fast(u16),
    /// The worker drops all packets for 2 s, now and then again at this interval in seconds.
    Flap(u16, u16),
    /// Ends [`LinkAction::Flap`].
    Steady(u16),
    /// Nothing on one of the workers reaches anything on the other. All other paths work.
    Separate(u16, u16),
    /// Ends [`LinkAction::Separate`].
    Rejoin(u16, u16),
}

impl fmt::Display for LinkAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slow(w) => write!(f, "slow link to w{w}"),
            Self::Fast(w) => write!(f, "fast link to w{w}"),
            Self::Flap(w, seconds) => write!(f, "flap w{w} every {seconds}"),
            Self::Steady(w) => write!(f, "steady w{w}"),
            Self::Separate(first, second) => write!(f, "separate w{first} and w{second}"),
            Self::Rejoin(first, second) => write!(f, "rejoin w{first} and w{second}"),
        }
    }
}
