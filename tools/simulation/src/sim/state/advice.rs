//! A user who reads the status and does what it says.

/// What that user remembers.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Advised {
    /// Selects one of the remedies that the status offers, counted round-robin.
    pub choice: usize,
    /// The problem that the status shows, and the tick since which it does.
    pub shown: Option<(String, i64)>,
    /// The problems that have had their remedy, each with that remedy.
    pub remedied: Vec<(String, String)>,
}
