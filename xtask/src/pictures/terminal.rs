//! Renders recorded terminal output as an animated SVG.
//!
//! The output is deterministic. Frames are stacked vertically, and a CSS animation steps through them.
//! If animations are disabled, the first frame is shown.

use std::fmt::Write as _;
use std::time::Duration;

use e2e::harness::capture::{COLUMNS, Frame};

/// Minimum frame duration, long enough for a reader to spot what changed.
const MIN_FRAME_TIME: Duration = Duration::from_secs(1);
/// How long the last frame is shown.
const LAST_FRAME_TIME: Duration = Duration::from_secs(4);
/// The margin and line height, in pixels.
const MARGIN: usize = 12;
const LINE_HEIGHT: usize = 18;
/// Character width in pixels, which is 0.6 times the font size in most monospaced fonts.
const CHAR_WIDTH: f64 = 8.4;
/// SVG attributes for the default font and text colour.
const TEXT_ATTRIBUTES: &str = "font-family=\"ui-monospace, Menlo, Consolas, monospace\" font-size=\"14\" \
                    fill=\"#e6edf3\"";
const BACKGROUND: &str = "#161b22";
/// CSS that preserves whitespace and styles bold, faint, red, green and yellow text. Each class is
/// named `c` plus the ANSI code.
const STYLES: &str = "text{white-space:pre}.c1{font-weight:bold}.c2{fill:#8b949e}.c31{fill:#ff7b72}\
                      .c32{fill:#56d364}.c33{fill:#e3b341}";

/// Returns an SVG that shows the command with the frames looping below it.
pub(super) fn draw_terminal(command: &str, frames: &[Frame]) -> String {
    let frames = readable_frames(frames);
    let lines = 1 + frames.iter().map(|frame| frame.text.lines().count()).max().unwrap_or(0);
    let height = lines * LINE_HEIGHT + 2 * MARGIN;
    let begin = frames.first().map_or(Duration::ZERO, |frame| frame.at);
    let duration = frames.last().map_or(begin, |frame| frame.at).saturating_sub(begin) + LAST_FRAME_TIME;
    let (mut keyframes, mut stacked_frames) = (String::new(), String::new());
    for (index, frame) in frames.iter().enumerate() {
        let top = index * height;
        let percent = frame.at.saturating_sub(begin).div_duration_f64(duration) * 100.0;
        let _ = write!(keyframes, "{percent:.1}%{{transform:translateY(-{top}px)}}");
        for (row, line) in frame.text.lines().enumerate().filter(|(_, line)| !line.is_empty()) {
            write_line(&mut stacked_frames, top, row + 1, &coloured_line(line));
        }
    }
    let mut content = format!(
        "<style>{STYLES}\n@keyframes film{{{keyframes}}}\n@media(prefers-reduced-motion:no-preference)\
         {{#film{{animation:film {:.1}s step-end infinite}}}}</style>\n",
        duration.as_secs_f64()
    );
    write_line(&mut content, 0, 0, &escape_text(&format!("$ {command}")));
    let _ = writeln!(content, "<g id=\"film\">\n{stacked_frames}</g>");
    let width = f64::from(COLUMNS) * CHAR_WIDTH + 2.0 * as_pixels(MARGIN);
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" {TEXT_ATTRIBUTES}>\n\
         <rect width=\"100%\" height=\"100%\" fill=\"{BACKGROUND}\"/>\n\
         {content}</svg>\n"
    )
}

/// Escapes text for use inside an SVG element.
fn escape_text(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

/// Drops duplicate frames, and keeps only the last of any frames that follow each other too quickly to
/// read. This also removes frames that were captured mid-redraw.
fn readable_frames(frames: &[Frame]) -> Vec<Frame> {
    let mut readable: Vec<Frame> = Vec::new();
    for frame in frames {
        match readable.last_mut() {
            Some(last) if frame.at.saturating_sub(last.at) < MIN_FRAME_TIME => {
                last.text.clone_from(&frame.text);
            }
            _ => readable.push(frame.clone()),
        }
    }
    readable.dedup_by(|next, before| next.text == before.text);
    readable
}

/// Appends a text element at `row` of the frame that starts `top` pixels down. Row 0 is for the command.
fn write_line(out: &mut String, top: usize, row: usize, content: &str) {
    let y = top + MARGIN + row * LINE_HEIGHT + LINE_HEIGHT * 3 / 4;
    let _ = writeln!(out, "<text x=\"{MARGIN}\" y=\"{y}\">{content}</text>");
}

/// Converts a line's ANSI codes to SVG elements.
fn coloured_line(line: &str) -> String {
    let mut parts = line.split("\u{1b}[");
    let mut out = escape_text(parts.next().unwrap_or_default());
    for (code, text) in parts.filter_map(|part| part.split_once('m')) {
        let text = escape_text(text);
        let _ = match code {
            "0" => write!(out, "{text}"),
            _ => write!(out, "<tspan class=\"c{code}\">{text}</tspan>"),
        };
    }
    out
}

fn as_pixels(number: usize) -> f64 {
    u32::try_from(number).map_or(0.0, f64::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(milliseconds: u64, text: &str) -> Frame {
        Frame { at: Duration::from_millis(milliseconds), text: text.to_owned() }
    }

    #[test]
    fn renders_coloured_frames_in_order() {
        let frames = [frame(200, "\u{1b}[33mbusy\u{1b}[0m  1 < 2\r\n\r\nlast\r\n"), frame(1200, "done\r\n")];
        let expected = r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 864 96" TEXT>
<rect width="100%" height="100%" fill="#161b22"/>
<style>STYLES
@keyframes film{0.0%{transform:translateY(-0px)}20.0%{transform:translateY(-96px)}}
@media(prefers-reduced-motion:no-preference){#film{animation:film 5.0s step-end infinite}}</style>
<text x="12" y="25">$ a &amp; b</text>
<g id="film">
<text x="12" y="43"><tspan class="c33">busy</tspan>  1 &lt; 2</text>
<text x="12" y="79">last</text>
<text x="12" y="139">done</text>
</g>
</svg>
"##;
        let expected = expected.replace("TEXT", TEXT_ATTRIBUTES).replace("STYLES", STYLES);
        assert_eq!(draw_terminal("a & b", &frames), expected);
    }

    #[test]
    fn drops_duplicate_and_brief_frames() {
        let frames = [
            frame(0, "a"),
            frame(1000, "half of"),
            frame(1001, "a"),
            frame(2000, "b"),
            frame(2300, "c"),
            frame(3100, "d"),
        ];
        assert_eq!(readable_frames(&frames), [frame(0, "a"), frame(2000, "c"), frame(3100, "d")]);
    }
}
