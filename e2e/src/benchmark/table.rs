//! Renders benchmark results, baselines and goals as a Markdown table.

use std::cell::RefCell;
use std::fmt;
use std::time::Duration;

/// A measured quantity.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Figure {
    value: f64,
    unit: &'static str,
}

impl Figure {
    /// Creates a quantity. The unit may be physical, such as `MB/s`, or a count, such as `writes`.
    pub(crate) fn new(value: f64, unit: &'static str) -> Self {
        Self { value, unit }
    }
}

impl From<Duration> for Figure {
    fn from(time: Duration) -> Self {
        Self::new(time.as_secs_f64(), "s")
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decimals = match self.value {
            value if value >= 100.0 || value.fract() == 0.0 => 0,
            10.0.. => 1,
            0.1.. => 2,
            _ => 3,
        };
        write!(f, "{:.decimals$} {}", self.value, self.unit)
    }
}

/// The target for a row.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Goal {
    /// The figure is at most this many times its baseline.
    RatioAtMost(f64),
    /// The figure is at least this many times its baseline.
    RatioAtLeast(f64),
    /// An absolute upper bound, in the figure's unit.
    AtMost(f64),
    /// An absolute lower bound, in the figure's unit.
    AtLeast(f64),
}

/// One table row: a measured figure, with an optional baseline and goal.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    description: String,
    figure: Figure,
    /// The baseline's description and value, measured in the same run and unit.
    baseline: Option<(String, Figure)>,
    goal: Option<Goal>,
}

impl Row {
    /// Creates a row with no baseline or goal.
    pub(crate) fn new(description: impl Into<String>, figure: impl Into<Figure>) -> Self {
        Self { description: description.into(), figure: figure.into(), baseline: None, goal: None }
    }

    /// Adds the baseline, which must use the same unit as the figure.
    pub(crate) fn against(self, label: impl Into<String>, baseline: impl Into<Figure>) -> Self {
        Self { baseline: Some((label.into(), baseline.into())), ..self }
    }

    /// Adds the goal.
    pub(crate) fn with_goal(self, goal: Goal) -> Self {
        Self { goal: Some(goal), ..self }
    }

    fn ratio(&self) -> Option<f64> {
        let (_, baseline) = self.baseline.as_ref()?;
        Some(self.figure.value / baseline.value).filter(|ratio| ratio.is_finite())
    }

    fn has_reached(&self, goal: Goal) -> bool {
        match goal {
            Goal::RatioAtMost(max) => self.ratio().is_some_and(|ratio| ratio <= max),
            Goal::RatioAtLeast(min) => self.ratio().is_some_and(|ratio| ratio >= min),
            Goal::AtMost(max) => self.figure.value <= max,
            Goal::AtLeast(min) => self.figure.value >= min,
        }
    }

    fn goal_text(&self, goal: Goal) -> String {
        match goal {
            Goal::RatioAtMost(max) => format!("ratio ≤ {max}"),
            Goal::RatioAtLeast(min) => format!("ratio ≥ {min}"),
            Goal::AtMost(max) => format!("≤ {max} {}", self.figure.unit),
            Goal::AtLeast(min) => format!("≥ {min} {}", self.figure.unit),
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let optional = [
            self.baseline.as_ref().map(|(label, figure)| format!("{figure} ({label})")),
            self.ratio().map(|ratio| format!("{ratio:.2}")),
            self.goal.map(|goal| self.goal_text(goal)),
            self.goal.map(|goal| if self.has_reached(goal) { "yes" } else { "no" }.to_owned()),
        ];
        let cells = optional.map(Option::unwrap_or_default).join(" | ");
        write!(f, "| {} | {} | {cells} |", self.description, self.figure)
    }
}

/// The results collected so far. Measurements add each row immediately, so that it survives a later
/// failure.
#[derive(Default)]
pub struct Table {
    rows: RefCell<Vec<Row>>,
}

impl Table {
    /// Appends a row.
    pub(crate) fn add(&self, row: Row) {
        self.rows.borrow_mut().push(row);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| Work | Figure | Baseline | Ratio | Goal | Reached |\n|---|---|---|---|---|---|")?;
        self.rows.borrow().iter().try_for_each(|row| writeln!(f, "{row}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evaluates_relative_and_absolute_goals() {
        let gap = Row::new("gap", Duration::from_millis(1200)).against("alone", Duration::from_secs(3));
        let render = |goal| gap.clone().with_goal(goal).to_string();
        assert_eq!(
            render(Goal::RatioAtMost(0.5)),
            "| gap | 1.20 s | 3 s (alone) | 0.40 | ratio ≤ 0.5 | yes |"
        );
        assert_eq!(
            render(Goal::RatioAtLeast(0.9)),
            "| gap | 1.20 s | 3 s (alone) | 0.40 | ratio ≥ 0.9 | no |"
        );
        assert_eq!(render(Goal::AtMost(1.0)), "| gap | 1.20 s | 3 s (alone) | 0.40 | ≤ 1 s | no |");
        assert_eq!(render(Goal::AtLeast(1.0)), "| gap | 1.20 s | 3 s (alone) | 0.40 | ≥ 1 s | yes |");
    }

    #[test]
    fn zero_baseline_misses_ratio_goal() {
        let row = Row::new("speed", Figure::new(12.34, "MB/s")).against("other", Figure::new(0.0, "MB/s"));
        let text = row.with_goal(Goal::RatioAtLeast(2.0)).to_string();
        assert_eq!(text, "| speed | 12.3 MB/s | 0 MB/s (other) |  | ratio ≥ 2 | no |");
    }
}
