//! Reads a replay's commands without running them, to learn what they need from the nodes. The journal may have been
//! written with more databases, larger values or other modules than the nodes have now.

use valkey_cluster_core::protocol::writes::{is_one_of, parse_number};

use super::leg_reader::{Command, CommandSink, MISSED_IMPORT, read_legs};
use crate::archive::{Journal, JournalScan};
use crate::error::{Error, Result};
use crate::load::{CommandKeys, Targets};

/// What the commands so far need.
struct Needs<'a> {
    commands: CommandKeys<'a>,
    /// The highest database, plus 1.
    databases: u64,
    /// The size of the largest argument, in bytes.
    largest_argument: u64,
}

/// Checks that the replay is complete, and that the nodes would accept all its commands.
pub(super) fn check_replay(
    (journal, scan): (&Journal<'_>, &JournalScan),
    targets: &Targets<'_>,
) -> Result<()> {
    let commands = CommandKeys::new(targets.any_address(), targets.access);
    let mut needs = Needs { commands, databases: 0, largest_argument: 0 };
    let legs = scan.replay.owners.iter().chain(&scan.replay.importers);
    if !read_legs((journal, scan), legs, &mut needs)?.is_empty() {
        return Err(Error::Damaged(MISSED_IMPORT.to_owned()));
    }
    targets.check_settings(needs.databases, needs.largest_argument)
}

impl CommandSink for Needs<'_> {
    fn take(&mut self, &Command { name, args, .. }: &Command<'_>) -> Result<()> {
        if !self.commands.has_command(name)? {
            return Err(Error::Refused(format!(
                "the journal has the command {}, which the nodes do not; add its module to spec.modules",
                name.escape_ascii()
            )));
        }
        let database = match (name, args) {
            (b"SELECT", [_, number]) | (b"MOVE", [_, _, number, ..]) => Some(number),
            (b"COPY", [_, _, _, options @ ..]) => {
                options.iter().skip_while(|arg| !is_one_of(arg, &["DB"])).nth(1)
            }
            _ => None,
        };
        let databases =
            database.and_then(|number| parse_number(number)).map_or(0, |number| number.saturating_add(1));
        self.databases = self.databases.max(databases);
        self.largest_argument = args.iter().map(|arg| arg.len() as u64).fold(self.largest_argument, u64::max);
        Ok(())
    }

    fn end_segments(&mut self, _: u64) -> Result<()> {
        Ok(())
    }
}
