use askama::filters::{Escaper, Safe};
use std::fmt::{self, Write};

/// A longer text is cut on pages, with a note of its length.
const CHARS_MAX: usize = 300;

/// How texts become HTML. Names, labels and messages come from tasks and frameworks, which may be
/// hostile: markup is escaped, control characters and marks that change the direction of text are
/// shown as symbols, and endless texts are cut.
#[derive(Clone, Copy, Debug, Default)]
pub struct Escape;

impl Escaper for Escape {
    fn write_escaped_str<W: Write>(&self, mut dest: W, text: &str) -> fmt::Result {
        // Bytes are at least as many as characters: most texts need no counting.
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
            c => match crate::text::symbol(c) {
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

/// A text that is never cut, such as a filter in its field.
#[derive(Clone, Copy, Debug)]
pub struct Whole<'a>(&'a str);

/// The text, escaped but not cut.
pub const fn whole(text: &str) -> Safe<Whole<'_>> {
    Safe(Whole(text))
}

impl fmt::Display for Whole<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        escaped(f, self.0)
    }
}
