//! Finds the crash reports in a server's log (`debug.c` of Valkey 8.0 to 9.1).
//!
//! A report also holds the running command's arguments, its keys and the client list. So this picks out what is known
//! to be harmless, rather than removing what is known not to be.

use crate::model::crash::{CrashReport, describe_signal};

const START: &str = "=== VALKEY BUG REPORT START";
const END: &str = "=== VALKEY BUG REPORT END. Make sure to include from START to END. ===";
/// The start of each section's heading.
const HEADING: &str = "\n------ ";
const STACK_TRACE: &str = "\n------ STACK TRACE ------";
/// The most frames to keep. A command's stack has about 15.
const MAX_FRAMES: usize = 40;
/// The maximum length of a frame or a cause, in characters.
const MAX_CHARS: usize = 160;

/// Returns the last crash report in a log.
pub fn last_crash_report(log: &str) -> Option<CrashReport> {
    log.rsplit_once(START).map(|(_, report)| parse_report(report))
}

/// Reduces each crash report in a log to its cause and stack trace. The log may begin or end within a report.
pub fn without_user_data(log: &str) -> String {
    let mut parts = log.split(START);
    let head = parts.next().unwrap_or_default();
    let is_within_report = [END, HEADING, "argv["].iter().any(|mark| head.contains(mark));
    let mut text = if is_within_report { after_report(head) } else { head }.to_owned();
    for report in parts {
        text.extend(parse_report(report).lines().map(|line| line + "\n"));
        text.push_str(after_report(report));
    }
    text
}

/// Returns what the server logged after the end of a report, without the advice that always follows it.
fn after_report(text: &str) -> &str {
    let rest = text.rsplit_once(END).map_or("", |(_, rest)| rest);
    // Every log line starts with the process ID. The advice is indented, and has no final line break.
    rest.find(|c: char| c.is_ascii_digit()).and_then(|start| rest.get(start..)).unwrap_or_default()
}

fn parse_report(report: &str) -> CrashReport {
    let (preamble, rest) = report.split_once(STACK_TRACE).unwrap_or((report, ""));
    let cause =
        preamble.lines().filter_map(|line| line.split_once(" # ")).find_map(|(_, text)| parse_cause(text));
    let section =
        rest.split(HEADING).next().and_then(|section| section.split(END).next()).unwrap_or_default();
    CrashReport {
        cause: cause.map_or_else(|| "unknown cause".to_owned(), |cause| printable(&cause)),
        stack_trace: crashed_thread(section).skip(1).take(MAX_FRAMES).map(shorten_frame).collect(),
    }
}

fn parse_cause(message: &str) -> Option<String> {
    if let Some(assertion) = message.strip_prefix("==> ") {
        return Some(format!("failed assertion at {assertion}"));
    }
    if let Some(panic) = message.strip_prefix("Guru Meditation: ") {
        // The text before the location is formatted at run time, and may quote data.
        let (text, location) = panic.rsplit_once(" #").filter(|(_, location)| location.contains(".c:"))?;
        let kind = if text.contains("OUT OF MEMORY") { "failed allocation" } else { "panic" };
        return Some(format!("{kind} at {location}"));
    }
    let (_, rest) = message.split_once(" crashed by signal: ")?;
    rest.split(',').next()?.parse().ok().map(describe_signal)
}

/// Returns the heading and frames of the thread that is marked with an asterisk, or else of the only backtrace.
fn crashed_thread(section: &str) -> impl Iterator<Item = &str> {
    let is_heading = |line: &&str| line.ends_with(" *") || *line == "Backtrace:";
    section.lines().skip_while(move |line| !is_heading(line)).take_while(|line| !line.is_empty())
}

/// Turns `/usr/bin/valkey-server *:6379 [cluster](call+0x1b9)[0x5646]` into `valkey-server(call+0x1b9)`.
fn shorten_frame(line: &str) -> String {
    // Some versions of glibc print a space before the address.
    let frame = line.rsplit_once("[0x").and_then(|(frame, _)| frame.trim_end().strip_suffix(')'));
    let Some((binary, symbol)) = frame.and_then(|frame| frame.rsplit_once('(')) else {
        return printable(line);
    };
    let name = binary.split(' ').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    printable(&format!("{name}({symbol})"))
}

fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PREFIX: &str = "1:M 09 Jan 2027 19:02:27.118 #";

    /// Returns a log with a report that has this preamble. All user data in it contains `hunter2`.
    fn log_with(preamble: &[&str]) -> String {
        let preamble: Vec<String> = preamble.iter().map(|line| format!("{PREFIX} {line}")).collect();
        format!(
            "{PREFIX} before\n\n{START}: Cut & paste starting from here ===\n{}\n{STACK_TRACE}\nEIP:\n\
             valkey-server *:6379 [cluster](auth+0x77)[0x56]\n\n12 bio_aof\n/lib/libc.so.6(+0x85f16)[0x7f]\n\n\
             1 valkey-server *\n/lib/libc.so.6(+0x3c050) [0x7f]\nvalkey-server *:6379 [cluster](auth+0x77)[0x56]\n\n\
             2/2 expected stacktraces.\n\n------ STACK TRACE DONE ------\n\n------ CURRENT CLIENT INFO ------\n\
             id=3 name=hunter2\nargc: 2\nargv[0]: \"auth\"\nargv[1]: \"hunter2\"\n{PREFIX} key 'hunter2' found in DB\n\n\
             {END}\n\n  Some other issues could be detected by valkey-server --check-system{PREFIX} after\n",
            preamble.join("\n")
        )
    }

    #[test]
    fn finds_cause_and_crashed_thread() {
        let cases: [(&[&str], &str); 4] = [
            (&["valkey 9.1.0 crashed by signal: 11, si_code: 2"], "signal 11 (SIGSEGV)"),
            (
                &["client->argv[1] = \"hunter2\" (refcount: 1)", "==> debug.c:554 '1 == 2' is not true"],
                "failed assertion at debug.c:554 '1 == 2' is not true",
            ),
            (&["Guru Meditation: bad key hunter2 #db.c:537"], "panic at db.c:537"),
            (
                &["Guru Meditation: Valkey aborting for OUT OF MEMORY. #server.c:7"],
                "failed allocation at server.c:7",
            ),
        ];
        for (preamble, cause) in cases {
            let report = last_crash_report(&log_with(preamble)).unwrap();
            assert_eq!(report.cause, cause);
            assert_eq!(report.stack_trace, ["libc.so.6(+0x3c050)", "valkey-server(auth+0x77)"]);
        }
        assert_eq!(last_crash_report("no crash"), None);
    }

    #[test]
    fn keeps_the_log_around_a_report() {
        let expected = format!(
            "{PREFIX} before\n\nValkey crashed: signal 7 (SIGBUS)\n------ STACK TRACE ------\nlibc.so.6(+0x3c050)\n\
             valkey-server(auth+0x77)\n{PREFIX} after\n"
        );
        assert_eq!(
            without_user_data(&log_with(&["valkey 8.0.1 crashed by signal: 7, si_code: 0"])),
            expected
        );
    }

    #[test]
    fn no_head_or_tail_of_a_log_leaks_user_data() {
        let log = log_with(&["client->argv[1] = \"hunter2\" (refcount: 1)", "==> t.c:1 'x' is not true"]);
        for cut in 0..log.len() {
            for part in <[&str; 2]>::from(log.split_at(cut)) {
                let kept = format!("{} {:?}", without_user_data(part), last_crash_report(part));
                assert!(!kept.contains("hunter2"), "{kept}");
            }
        }
    }
}
