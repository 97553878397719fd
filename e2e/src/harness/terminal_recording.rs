//! Records a program's terminal output for an image in the manual.

use std::fs::File;
use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use nix::pty::{Winsize, openpty};
use tokio::process::Child;
use tokio::task::JoinHandle;

use crate::harness::capture::{COLUMNS, Capture, Frame};
use crate::harness::context::TestContext;

/// The environment variable that enables recording.
const RECORDING_ENV_VAR: &str = "RECORDING";
/// Height of the terminal, in lines.
const ROWS: u16 = 24;
/// The escape sequence that clears the previous output before a redraw.
const CLEAR_SEQUENCE: &str = "\u{1b}[J";

/// A program to record, which redraws its output in place.
pub(crate) struct RecordedCommand<'a> {
    /// Name of the rendered image.
    pub(crate) name: &'static str,
    /// The command as a user types it.
    pub(crate) command_text: String,
    pub(crate) command: Command,
    /// The scenario's generated namespace, which is replaced with `default` in the recording.
    pub(crate) namespace: &'a str,
}

impl RecordedCommand<'_> {
    /// Awaits `work`. If the [`RECORDING_ENV_VAR`] variable is set, also runs and records the program meanwhile.
    ///
    /// # Errors
    /// If `work` fails or the program exits early.
    pub(crate) async fn during<T>(
        self,
        context: &TestContext,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        if std::env::var_os(RECORDING_ENV_VAR).is_none() {
            return work.await;
        }
        let (mut program, recording) = start_on_terminal(self.command)?;
        let result = work.await?;
        ensure!(program.try_wait()?.is_none(), "{} exited early", self.command_text);
        program.kill().await?;
        let mut frames = recording.await?;
        for frame in &mut frames {
            frame.text = frame.text.replace(self.namespace, "default");
        }
        context.capture(Capture { name: self.name, command_text: self.command_text, frames });
        Ok(result)
    }
}

/// Starts a program on a new pseudo-terminal. The task returns the recorded frames when the program
/// exits.
fn start_on_terminal(mut command: Command) -> Result<(Child, JoinHandle<Vec<Frame>>)> {
    let size = Winsize { ws_row: ROWS, ws_col: COLUMNS, ws_xpixel: 0, ws_ypixel: 0 };
    let terminal = openpty(&size, None).context("open a terminal")?;
    command.env("TERM", "xterm").env_remove("NO_COLOR").stdin(Stdio::null());
    command.stdout(terminal.slave.try_clone()?).stderr(terminal.slave);
    // Drop `command` after spawning, or its file descriptors would keep the terminal open after the program
    // exits.
    let program = tokio::process::Command::from(command).kill_on_drop(true).spawn()?;
    Ok((program, tokio::task::spawn_blocking(|| read_frames(File::from(terminal.master)))))
}

/// Reads frames until the program exits, which a pseudo-terminal signals with a read error.
fn read_frames(mut terminal: impl Read) -> Vec<Frame> {
    let (began, mut text, mut frames) = (Instant::now(), String::new(), Vec::new());
    let mut buffer = [0; 4096];
    while let Ok(length @ 1..) = terminal.read(&mut buffer) {
        text.push_str(&String::from_utf8_lossy(buffer.get(..length).unwrap_or_default()));
        if let Some((_, newest)) = text.rsplit_once(CLEAR_SEQUENCE) {
            text = newest.to_owned();
        }
        frames.push(Frame { at: began.elapsed(), text: text.clone() });
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_redraws_at_configured_size() {
        let mut command = Command::new("sh");
        command.args(["-c", r"printf 'busy\n\033[1F\033[J'; stty size <&1"]);
        let (mut program, recording) = start_on_terminal(command).unwrap();
        assert!(program.wait().await.unwrap().success());
        let frames = recording.await.unwrap();
        assert_eq!(frames.last().unwrap().text, format!("{ROWS} {COLUMNS}\r\n"));
    }
}
