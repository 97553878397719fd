//! Why a server crashed. None of it comes from a key, an argument or a password.

/// The exit code of a process that a signal has ended is this plus the signal's number.
const SIGNAL_EXIT_BASE: i32 = 128;
/// The number of `SIGKILL`, which leaves no crash report.
pub const SIGKILL: i32 = 9;

/// The parts of Valkey's crash report that hold no user data.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CrashReport {
    /// The signal, the failed assertion or the location of the panic.
    pub cause: String,
    /// The stack of the crashed thread, innermost frame first. Builds without backtrace support leave it empty.
    pub stack_trace: Vec<String>,
}

impl CrashReport {
    /// Returns the lines that stand for the report in a log.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let heading = (!self.stack_trace.is_empty()).then(|| "------ STACK TRACE ------".to_owned());
        let cause = format!("Valkey crashed: {}", self.cause);
        [cause].into_iter().chain(heading).chain(self.stack_trace.iter().cloned())
    }
}

/// What the log of an exited server says.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum CrashLog {
    /// It has no crash report, or cannot be read.
    #[default]
    Absent,
    /// It is being read, so the Pod must not be deleted yet.
    Reading,
    /// It has this report.
    Read(CrashReport),
}

/// Returns the signal that ended a process with this exit code.
pub fn signal_of(exit_code: i32) -> Option<i32> {
    exit_code.checked_sub(SIGNAL_EXIT_BASE).filter(|signal| (1..=64).contains(signal))
}

/// Formats a signal, such as `signal 11 (SIGSEGV)`. The numbers are those of Linux on x86-64 and arm64.
pub fn describe_signal(signal: i32) -> String {
    let name = match signal {
        4 => "SIGILL",
        5 => "SIGTRAP",
        6 => "SIGABRT",
        7 => "SIGBUS",
        8 => "SIGFPE",
        SIGKILL => "SIGKILL",
        11 => "SIGSEGV",
        15 => "SIGTERM",
        _ => return format!("signal {signal}"),
    };
    format!("signal {signal} ({name})")
}
