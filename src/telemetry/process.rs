//! Collects the `process_*` metrics from `/proc`.
//!
//! These are the standard Prometheus client metrics. The `prometheus` crate's own collector counts CPU
//! time in whole seconds, so a mostly idle process would show no usage for minutes. Its dependencies
//! also take longer to compile than the rest of that crate.

use std::fs;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Counter, Gauge, Opts};

// The name and help text of each metric.
const CPU: (&str, &str) = ("process_cpu_seconds_total", "Total user and system CPU time spent in seconds.");
const OPEN_FILES: (&str, &str) = ("process_open_fds", "Number of open file descriptors.");
const MAX_FILES: (&str, &str) = ("process_max_fds", "Maximum number of open file descriptors.");
const VIRTUAL_MEMORY: (&str, &str) = ("process_virtual_memory_bytes", "Virtual memory size in bytes.");
const RESIDENT_MEMORY: (&str, &str) = ("process_resident_memory_bytes", "Resident memory size in bytes.");
const START_TIME: (&str, &str) =
    ("process_start_time_seconds", "Start time of the process since unix epoch in seconds.");
const THREADS: (&str, &str) = ("process_threads", "Number of OS threads in the process.");

/// Fallback for clock ticks per second. This is `USER_HZ` on all of Rust's Linux targets.
const DEFAULT_TICKS_PER_SECOND: u64 = 100;
/// Page size in bytes if the kernel does not report it.
const DEFAULT_PAGE_SIZE: u64 = 4096;
/// Keys of the auxiliary vector (`getauxval(3)`): page size in bytes, ticks per second.
const AT_PAGESZ: u64 = 6;
const AT_CLKTCK: u64 = 17;

/// Collector of the process metrics.
pub(super) struct ProcessCollector {
    descriptions: Vec<Desc>,
    ticks_per_second: u64,
    page_size: u64,
}

impl ProcessCollector {
    pub(super) fn new() -> Self {
        let auxv = fs::read("/proc/self/auxv").unwrap_or_default();
        let families = [CPU, OPEN_FILES, MAX_FILES, VIRTUAL_MEMORY, RESIDENT_MEMORY, START_TIME, THREADS];
        let describe = |(name, help): (&str, &str)| {
            Desc::new(name.to_owned(), help.to_owned(), Vec::new(), std::collections::HashMap::new()).ok()
        };
        Self {
            descriptions: families.into_iter().filter_map(describe).collect(),
            ticks_per_second: auxiliary_value(&auxv, AT_CLKTCK).unwrap_or(DEFAULT_TICKS_PER_SECOND),
            page_size: auxiliary_value(&auxv, AT_PAGESZ).unwrap_or(DEFAULT_PAGE_SIZE),
        }
    }

    /// Returns the gauges whose values the kernel reports.
    fn gauges(&self, stat: Option<&Stat>) -> Vec<((&'static str, &'static str), f64)> {
        let open_files =
            fs::read_dir("/proc/self/fd").ok().and_then(|files| u64::try_from(files.count()).ok());
        let max_files =
            fs::read_to_string("/proc/self/limits").ok().and_then(|limits| parse_max_files(&limits));
        let boot_time = fs::read_to_string("/proc/stat").ok().and_then(|stat| parse_boot_time(&stat));
        let start_time =
            boot_time.zip(stat).map(|(boot_time, stat)| boot_time + stat.start_ticks / self.ticks_per_second);
        let values = [
            (OPEN_FILES, open_files),
            (MAX_FILES, max_files),
            (VIRTUAL_MEMORY, stat.map(|stat| stat.virtual_bytes)),
            (RESIDENT_MEMORY, stat.map(|stat| stat.resident_pages * self.page_size)),
            (START_TIME, start_time),
            (THREADS, stat.map(|stat| stat.threads)),
        ];
        values.into_iter().filter_map(|(family, value)| Some((family, as_float(value?)))).collect()
    }
}

impl Collector for ProcessCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let stat = fs::read_to_string("/proc/self/stat").ok().and_then(|stat| Stat::read(&stat));
        let mut families = Vec::new();
        if let Some(stat) = &stat
            && let Ok(cpu) = Counter::with_opts(Opts::new(CPU.0, CPU.1))
        {
            cpu.inc_by(as_float(stat.cpu_ticks) / as_float(self.ticks_per_second));
            families.extend(cpu.collect());
        }
        for ((name, help), value) in self.gauges(stat.as_ref()) {
            if let Ok(gauge) = Gauge::with_opts(Opts::new(name, help)) {
                gauge.set(value);
                families.extend(gauge.collect());
            }
        }
        families
    }
}

/// Converts to `f64`, which is exact up to 2^53 and so covers any realistic tick or byte count.
#[allow(clippy::cast_precision_loss)]
fn as_float(value: u64) -> f64 {
    value as f64
}

/// Fields of `/proc/PID/stat` (`proc_pid_stat(5)`).
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    /// User and system time of all threads, in ticks.
    cpu_ticks: u64,
    threads: u64,
    /// Process start time, in ticks since boot.
    start_ticks: u64,
    virtual_bytes: u64,
    resident_pages: u64,
}

impl Stat {
    /// Parses the text. The second field is the program name in parentheses, which may contain any
    /// character.
    fn read(stat: &str) -> Option<Self> {
        let (_, after_name) = stat.rsplit_once(')')?;
        let fields: Vec<&str> = after_name.split_whitespace().collect();
        // Fields are numbered as in the man page, where the first field after the name is field 3.
        let field = |number: usize| fields.get(number.checked_sub(3)?)?.parse::<u64>().ok();
        Some(Self {
            cpu_ticks: field(14)?.checked_add(field(15)?)?,
            threads: field(20)?,
            start_ticks: field(22)?,
            virtual_bytes: field(23)?,
            resident_pages: field(24)?,
        })
    }
}

/// Returns the soft open file limit from `/proc/PID/limits`, or `None` if it is unlimited.
fn parse_max_files(limits: &str) -> Option<u64> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the boot time in Unix seconds, from `/proc/stat`.
fn parse_boot_time(stat: &str) -> Option<u64> {
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

/// Looks up a key in the auxiliary vector, which is a list of word-sized key-value pairs.
fn auxiliary_value(auxv: &[u8], key: u64) -> Option<u64> {
    let word = |bytes: &[u8]| match bytes.len() {
        8 => bytes.try_into().ok().map(u64::from_ne_bytes),
        4 => bytes.try_into().ok().map(u32::from_ne_bytes).map(u64::from),
        _ => None,
    };
    let size = size_of::<usize>();
    let mut pairs = auxv.chunks_exact(2 * size).map(|pair| pair.split_at(size));
    let (_, value) = pairs.find(|(kind, _)| word(kind) == Some(key))?;
    word(value).filter(|value| *value > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_stat_with_parentheses_in_name() {
        let text = "7 (a) b (c) S 1 7 7 0 -1 4194304 100 0 0 0 123 45 6 7 20 0 9 0 1000 8192 3 1";
        let stat =
            Stat { cpu_ticks: 168, threads: 9, start_ticks: 1000, virtual_bytes: 8192, resident_pages: 3 };
        assert_eq!(Stat::read(text), Some(stat));
        assert_eq!(Stat::read("7 (a"), None);
    }

    #[test]
    fn parses_limits_and_boot_time() {
        let limits = "Limit  Soft Limit  Hard Limit  Units\nMax open files            1024                 4096                 files\n";
        assert_eq!(parse_max_files(limits), Some(1024));
        assert_eq!(parse_max_files("Max open files   unlimited   unlimited   files\n"), None);
        assert_eq!(parse_boot_time("cpu 1 2\nbtime 1700000000\n"), Some(1_700_000_000));
    }

    #[test]
    fn reads_tick_rate_from_kernel() {
        let auxv = fs::read("/proc/self/auxv").unwrap();
        assert_eq!(auxiliary_value(&auxv, AT_CLKTCK), Some(DEFAULT_TICKS_PER_SECOND));
        assert_eq!(auxiliary_value(&[], AT_CLKTCK), None);
    }

    #[test]
    fn metrics_match_kernel_values() {
        let process = ProcessCollector::new();
        assert_eq!(process.desc().len(), 7);
        let families = process.collect();
        let value = |name: &str| {
            let family = families.iter().find(|family| family.name() == name).unwrap();
            let metric = &family.get_metric()[0];
            if name == CPU.0 { metric.get_counter().get_value() } else { metric.get_gauge().get_value() }
        };
        let now = Stat::read(&fs::read_to_string("/proc/self/stat").unwrap()).unwrap();
        // The test itself uses a few ticks at most between the two readings.
        assert!((as_float(now.cpu_ticks) / as_float(process.ticks_per_second) - value(CPU.0)).abs() < 0.5);
        assert!(value(RESIDENT_MEMORY.0) > 1e6 && value(RESIDENT_MEMORY.0) < value(VIRTUAL_MEMORY.0));
        assert!(value(THREADS.0) >= 1.0 && value(OPEN_FILES.0) >= 3.0);
        let age = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64()
            - value(START_TIME.0);
        assert!((-1.0..86_400.0).contains(&age), "started {age} s ago");
    }
}
