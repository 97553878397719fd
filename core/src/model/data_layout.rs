//! The shard count and Pod revision for which a cluster's data was last distributed.

use std::fmt;
use std::str::FromStr;

use super::ids::Revision;

/// A shard count and Pod revision. Data is only redistributed when either changes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DataLayout {
    /// Number of shards.
    pub shards: u16,
    /// Revision of the Pods.
    pub revision: Revision,
}

impl fmt::Display for DataLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.shards, self.revision)
    }
}

impl FromStr for DataLayout {
    type Err = String;

    /// Parses `<shards>/<revision>`.
    ///
    /// # Errors
    /// If the text does not have this form.
    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/').and_then(|(n, revision)| Some((n.parse().ok()?, revision)));
        let (shards, revision) = parts
            .filter(|(_, r)| !r.is_empty())
            .ok_or_else(|| format!("<shards>/<revision>, not {text:?}"))?;
        Ok(Self { shards, revision: Revision::new(revision) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_through_string() {
        let layout = DataLayout { shards: 4, revision: Revision::new("0f3a") };
        assert_eq!(layout.to_string(), "4/0f3a");
        assert_eq!(layout.to_string().parse(), Ok(layout));
        assert!(["", "4", "4/", "x/0f3a"].iter().all(|t| t.parse::<DataLayout>().is_err()));
    }
}
