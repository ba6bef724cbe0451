//! Makes user input safe to print on a terminal, by replacing control characters with visible
//! symbols.

use std::borrow::Cow;

/// The visible replacement for a character that controls the terminal, has no width, or changes the
/// direction of text. `None` for any other character.
#[must_use]
pub fn symbol(c: char) -> Option<char> {
    match c {
        '\0'..='\x1f' => char::from_u32(0x2400 + u32::from(c)),
        '\x7f' => Some('\u{2421}'),
        '\u{80}'..='\u{9f}'
        | '\u{ad}'
        | '\u{61c}'
        | '\u{200b}'..='\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}'
        | '\u{feff}'
        | '\u{fff9}'..='\u{fffb}'
        | '\u{e0000}'..='\u{e007f}' => Some('\u{fffd}'),
        _ => None,
    }
}

/// Whether `text` has no characters that must be replaced by visible symbols, such as control
/// characters. Checks for printable ASCII first, because that is fast and covers nearly all input.
#[must_use]
pub fn is_plain(text: &str) -> bool {
    let is_ascii = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    is_ascii || text.chars().all(|c| symbol(c).is_none())
}

/// Replaces control characters, including line breaks, with visible symbols.
#[must_use]
pub fn plain(text: &str) -> Cow<'_, str> {
    if is_plain(text) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().map(|c| symbol(c).unwrap_or(c)).collect())
}
