//! Evaluates backup schedules. Any valid Kubernetes `CronJob` schedule fires at the same times here.
//!
//! The `croner` crate computes the times. Its dialect differs from the Kubernetes dialect
//! (`robfig/cron` 3.0), so each field that Kubernetes accepts is first expanded into a plain list.
//! Other fields are passed through, since `croner` also supports `L`, `W`, `#` and 7 for Sunday.

use std::collections::BTreeSet;

use chrono::DateTime;
use croner::parser::{CronParser, Seconds, Year};
use jiff::SignedDuration;

use crate::model::advice::Advice;
use crate::model::ids::Moment;

/// A cron field's value range, with optional names for the values starting at `first`.
struct CronField {
    first: usize,
    last: usize,
    names: &'static [&'static str],
}

/// Minute, hour, day, month and weekday.
const FIELDS: [CronField; 5] = [
    CronField { first: 0, last: 59, names: &[] },
    CronField { first: 0, last: 23, names: &[] },
    CronField { first: 1, last: 31, names: &[] },
    CronField {
        first: 1,
        last: 12,
        names: &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"],
    },
    CronField { first: 0, last: 6, names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"] },
];

/// Returns the next scheduled time after `after`, evaluated in UTC. `@every` intervals start at
/// `after`.
///
/// # Errors
/// If the schedule is not a five-field cron expression, or never fires.
pub fn next_scheduled(schedule: &str, after: Moment) -> Result<Moment, Advice> {
    let next = match schedule.strip_prefix("@every ") {
        Some(interval) => interval_ms(interval).map(|ms| after.plus_ms(ms)),
        None => next_occurrence(&expand_fields(schedule), after),
    };
    next.map_err(|error| {
        Advice::new(
            format!("spec.backup.schedule {schedule:?} cannot be used ({error})"),
            "specify minute, hour, day, month and weekday, such as \"0 */6 * * *\"",
        )
    })
}

/// Parses an interval such as `1h30m`. As in Kubernetes, it is truncated to whole seconds, with a
/// minimum of one second.
fn interval_ms(text: &str) -> Result<i64, String> {
    let interval: SignedDuration =
        text.parse().map_err(|_| "the interval must be a duration such as 1h30m")?;
    Ok(interval.as_secs().max(1).saturating_mul(1000))
}

fn next_occurrence(schedule: &str, after: Moment) -> Result<Moment, String> {
    let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build();
    let after = DateTime::from_timestamp(after.0.div_euclid(1000), 0).unwrap_or_default().naive_utc();
    let next = parser.parse(schedule).and_then(|cron| cron.find_next_occurrence(&after, false));
    next.map(|next| Moment(next.and_utc().timestamp_millis())).map_err(|error| error.to_string())
}

fn expand_fields(schedule: &str) -> String {
    let texts: Vec<&str> = schedule.split_whitespace().collect();
    if texts.len() != FIELDS.len() {
        return schedule.to_owned();
    }
    let expand = |(text, field): (&str, &CronField)| field.expand(text).unwrap_or_else(|| text.to_owned());
    texts.into_iter().zip(&FIELDS).map(expand).collect::<Vec<_>>().join(" ")
}

impl CronField {
    /// Expands a field into `*` or a list of numbers. Returns `None` if Kubernetes would reject the
    /// field.
    ///
    /// `*` is not equivalent to a list of all values: if neither the day nor the weekday is `*`, the
    /// schedule fires when either matches.
    fn expand(&self, text: &str) -> Option<String> {
        let (mut values, mut has_star) = (BTreeSet::new(), false);
        for item in text.split(',').filter(|item| !item.is_empty()) {
            let (range, step) = match item.split_once('/') {
                Some((range, step)) => (range, Some(step.parse::<usize>().ok().filter(|step| *step > 0)?)),
                None => (item, None),
            };
            let (start, end) = range.split_once('-').map_or((range, None), |(start, end)| (start, Some(end)));
            let is_star = start == "*" || start == "?";
            let (first, last) = match (end, step) {
                _ if is_star => (self.first, self.last),
                (Some(end), _) => (self.value(start)?, self.value(end)?),
                (None, Some(_)) => (self.value(start)?, self.last),
                (None, None) => (self.value(start)?, self.value(start)?),
            };
            if first > last {
                return None;
            }
            values.extend((first..=last).step_by(step.unwrap_or(1)));
            has_star |= is_star && step.is_none_or(|step| step == 1);
        }
        if has_star {
            return Some("*".to_owned());
        }
        values.iter().map(usize::to_string).reduce(|list, value| format!("{list},{value}"))
    }

    fn value(&self, text: &str) -> Option<usize> {
        let named = self.names.iter().position(|name| name.eq_ignore_ascii_case(text));
        let value = named.map(|index| self.first + index).or_else(|| text.parse().ok())?;
        (self.first..=self.last).contains(&value).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn next_time_is_strictly_later() {
        let next = |after| next_scheduled("0 */6 * * *", Moment(after)).unwrap().0 / HOUR;
        assert_eq!([0, 1, 6 * HOUR - 1, 6 * HOUR, 6 * HOUR + 999].map(next), [6, 6, 6, 12, 12]);
        assert_eq!(next_scheduled("@daily", Moment(1)), Ok(Moment(24 * HOUR)));
    }

    /// 1 January 1970 was a Thursday.
    #[test]
    fn matches_kubernetes_cron_job_times() {
        for (schedule, times) in [
            ("0 0/6 * * *", "01 06:00, 01 12:00, 01 18:00"),
            ("5/20 ? * * *", "01 00:05, 01 00:25, 01 00:45"),
            ("*/90 * * * *", "01 01:00, 01 02:00, 01 03:00"),
            (" 0\t1,,2,  * JAN-feb ? ", "01 01:00, 01 02:00, 02 01:00"),
            ("0 0 * * mon/2", "02 00:00, 05 00:00, 07 00:00"),
            ("0 0 */10 * Sat", "03 00:00, 10 00:00, 11 00:00"),
            ("0 0 2,* * sat", "03 00:00, 10 00:00, 17 00:00"),
            ("@every 1h30m", "01 01:30, 01 03:00, 01 04:30"),
            ("@every 0.5h", "01 00:30, 01 01:00, 01 01:30"),
            ("@midnight", "02 00:00, 03 00:00, 04 00:00"),
            // Kubernetes rejects these, but earlier operator releases accepted them.
            ("0 0 * * 7", "04 00:00, 11 00:00, 18 00:00"),
            ("0 0 L * *", "31 00:00, 28 00:00, 31 00:00"),
        ] {
            let all =
                std::iter::successors(Some(Moment(0)), |at| Some(next_scheduled(schedule, *at).unwrap()));
            let text =
                |at: Moment| Timestamp::from_millisecond(at.0).unwrap().strftime("%d %H:%M").to_string();
            assert_eq!(all.skip(1).take(3).map(text).collect::<Vec<_>>().join(", "), times, "{schedule}");
        }
    }

    #[test]
    fn rejects_invalid_schedules() {
        for invalid in [
            "61 * * * *",
            "0 24 * * *",
            "* * * *",
            "0 0 0 * * *",
            "0 0 30 2 *",
            "*/0 * * * *",
            "@every day",
            "soon",
        ] {
            let error = next_scheduled(invalid, Moment(0)).unwrap_err().to_string();
            assert!(error.contains(invalid) && error.contains("specify minute, hour"), "{error}");
        }
    }
}
