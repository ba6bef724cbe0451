use askama::filters::{Escaper, Safe};
use std::fmt::{self, Write};

/// The maximum number of characters of a string that the web UI shows. A longer string is
/// truncated, with a note of its full length.
const CHARS_MAX: usize = 300;

/// The HTML escaper. Names, labels and messages come from untrusted tasks and frameworks, so it
/// escapes markup, shows control and bidirectional characters as symbols, and truncates long
/// strings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Escape;

impl Escaper for Escape {
    fn write_escaped_str<W: Write>(&self, mut dest: W, text: &str) -> fmt::Result {
        // Fast path: the length in bytes is an upper bound on the number of characters.
        if text.len() <= CHARS_MAX {
            return escaped(&mut dest, text);
        }
        let Some((end, _)) = text.char_indices().nth(CHARS_MAX) else {
            return escaped(&mut dest, text);
        };
        escaped(&mut dest, &text[..end])?;
        write!(dest, "\u{2026} ({} bytes)", text.len())
    }
}

fn escaped(dest: &mut impl Write, text: &str) -> fmt::Result {
    let mut done = 0;
    for (at, c) in text.char_indices() {
        let symbol;
        let instead = match c {
            '<' => "&lt;",
            '>' => "&gt;",
            '&' => "&amp;",
            '"' => "&quot;",
            '\'' => "&#39;",
            ' '..='~' | '\n' | '\t' => continue,
            c => match tepui_api::text::symbol(c) {
                None => continue,
                Some(shown) => {
                    symbol = shown.to_string();
                    &symbol
                }
            },
        };
        dest.write_str(&text[done..at])?;
        dest.write_str(instead)?;
        done = at + c.len_utf8();
    }
    dest.write_str(&text[done..])
}

/// A string that is escaped but never truncated, such as the filter in a search field.
#[derive(Clone, Copy, Debug)]
pub struct Whole<'a>(&'a str);

/// Escapes `text` without truncating it.
pub const fn whole(text: &str) -> Safe<Whole<'_>> {
    Safe(Whole(text))
}

impl fmt::Display for Whole<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        escaped(f, self.0)
    }
}
