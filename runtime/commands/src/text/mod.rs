//! Prints untrusted text from tasks and frameworks on a terminal, with control characters escaped.

mod amounts;
mod time;

pub use amounts::{bytes, count, counted, mib};
pub use tepui_api::text::{cpus, percent, plain, resources};
pub use time::{age, clock, day_clock};

use std::borrow::Cow;
use std::fmt::Write;
use tepui_api::text::{is_plain, symbol};
use unicode_width::UnicodeWidthChar;

/// The ellipsis that ends a truncated string.
const CUT: char = '\u{2026}';

/// Formats a `tepui` command that is safe to paste into a shell. Use this for every suggested
/// command: names come from frameworks, and an unquoted name could inject a command.
pub fn command(words: &[impl AsRef<str>]) -> String {
    tepui_api::text::command(words.iter().map(|word| plain(word.as_ref())))
}

/// Like [`plain`] for the output of a task, where tabs are harmless and common.
pub fn plain_line(line: &str) -> Cow<'_, str> {
    let line = line.trim_suffix('\r');
    if is_plain(line) {
        return Cow::Borrowed(line);
    }
    let shown = |c| if c == '\t' { None } else { symbol(c) };
    Cow::Owned(line.chars().map(|c| shown(c).unwrap_or(c)).collect())
}

/// Formats a master's JSON as one line without control characters. Inside strings they are replaced
/// by ASCII escapes. Outside strings, only newlines and tabs can occur.
pub fn json_line(json: &str) -> Cow<'_, str> {
    if is_plain(json) {
        return Cow::Borrowed(json);
    }
    let mut line = String::with_capacity(json.len());
    for c in json.chars() {
        match symbol(c) {
            None => line.push(c),
            Some(_) if c < ' ' => line.push(' '),
            Some(_) => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    let _ = write!(line, "\\u{unit:04x}");
                }
            }
        }
    }
    Cow::Owned(line)
}

/// The width of `text` in terminal columns.
pub fn width(text: &str) -> usize {
    text.chars().map(|c| c.width().unwrap_or(0)).sum()
}

/// Truncates `text` to `columns`, with an ellipsis if anything was removed.
pub fn cut(text: &str, columns: usize) -> Cow<'_, str> {
    // Fast path: the length in bytes is an upper bound on the width in columns.
    if text.len() <= columns {
        return Cow::Borrowed(text);
    }
    let mut used = 0;
    let mut end = 0;
    for (at, c) in text.char_indices() {
        let wide = c.width().unwrap_or(0);
        if used + wide > columns {
            return Cow::Owned(format!("{}{CUT}", &text[..end]));
        }
        used += wide;
        // The ellipsis needs a column too.
        if used < columns {
            end = at + c.len_utf8();
        }
        // Limit the length too, since zero-width characters can repeat indefinitely.
        if at > columns * 16 {
            return Cow::Owned(format!("{}{CUT}", &text[..end]));
        }
    }
    Cow::Borrowed(text)
}

/// The first line of `text`, for lists. Messages of tasks can have many lines.
pub fn first_line(text: &str, columns: usize) -> Cow<'_, str> {
    let line = text.trim_start().lines().next().unwrap_or_default();
    cut(line.trim_end(), columns)
}

/// Wraps `text` at word boundaries into lines of at most `columns`.
pub fn wrapped(text: &str, columns: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().expect("there is always a line");
        if !line.is_empty() && width(line) + 1 + width(word) > columns {
            lines.push(word.to_string());
        } else {
            if !line.is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
    }
    lines
}

/// The meaning of a piece of output, which determines its colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Plain,
    /// The tone for a problem that needs an operator's attention.
    Bad,
    Warning,
    /// The tone for something that is still in progress.
    Coming,
    /// Unreachable, or in an unknown state.
    Unseen,
    /// Dimmed text, for things that have finished or are less important.
    Quiet,
    Strong,
}

/// The text in the colour of its meaning.
pub fn toned(text: &str, tone: Tone, has_colour: bool) -> Cow<'_, str> {
    let code = match tone {
        _ if !has_colour || text.is_empty() => return Cow::Borrowed(text),
        Tone::Plain => return Cow::Borrowed(text),
        Tone::Bad => "31",
        Tone::Warning => "33",
        Tone::Coming => "34",
        Tone::Unseen => "35",
        Tone::Quiet => "2",
        Tone::Strong => "1",
    };
    Cow::Owned(format!("\x1b[{code}m{text}\x1b[0m"))
}

#[cfg(test)]
mod tests;
