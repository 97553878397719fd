//! Rejects backup schedules that would never run. The rule matches known mistakes instead of the full
//! cron grammar, so it never rejects a schedule that the operator supports.

use super::rule::{Placed, rule_at};

/// Regular expressions for out-of-range values, in cron field order: minute, hour, day, month, weekday.
const OUT_OF_RANGE: [&str; 5] = [
    "[6-9][0-9]|[1-9][0-9]{2,}",
    "2[4-9]|[3-9][0-9]|[1-9][0-9]{2,}",
    "0|3[2-9]|[4-9][0-9]|[1-9][0-9]{2,}",
    "0|1[3-9]|[2-9][0-9]|[1-9][0-9]{2,}",
    "[89]|[1-9][0-9]+",
];

/// Case-insensitive regular expressions for other mistakes.
const MISTAKES: [&str; 4] = [
    // A step of 0.
    "/0+([^0-9]|$)",
    // A letter in the minute or the hour.
    r"^\\s*([^@\\s]+\\s+)?[^@\\s]*[a-z]",
    // A day that the month does not have.
    r"^\\s*(\\S+\\s+){2}(3[01]([,-]3[01])?\\s+(0?2|feb)|31\\s+(0?[469]|11|apr|jun|sep|nov))\\s+[*?]\\s*$",
    // An interval without a number or without a unit, or in days, weeks or years.
    "^@every ([^0-9]*|[0-9.]+|.*[0-9][dwy].*)$",
];

/// The only alphabetic tokens allowed in cron fields. `FRIL` is the last Friday, and `15W` is the
/// weekday nearest the 15th.
const ALLOWED_WORDS: &str = "l|w|sun|mon|tue|wed|thu|fri|sat|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec";

/// Returns the CEL rule for `spec.backup.schedule`, which rejects all of the mistakes above.
pub(super) fn schedule_values() -> Placed {
    let in_field = |(field_index, numbers)| {
        format!(r"^\\s*([^@\\s]+\\s+){{{field_index}}}(\\S*[,-])?0*({numbers})([^0-9]|$)")
    };
    let mistakes = OUT_OF_RANGE.into_iter().enumerate().map(in_field).chain(MISTAKES.map(str::to_owned));
    let checks: Vec<String> = mistakes.map(|mistake| format!("!self.matches('(?i){mistake}')")).collect();
    rule_at(
        "backup-schedule-values",
        &["spec", "backup", "schedule"],
        &format!("self.matches('(?i)^(@.*|([^a-z]|{ALLOWED_WORDS})*)$') && {}", checks.join(" && ")),
        "backup.schedule would never run; use minutes 0-59, hours 0-23, a day that exists in the month, \
         months 1-12 or Jan-Dec, and weekdays 0-6 or Sun-Sat, or an interval in h, m and s",
    )
}
