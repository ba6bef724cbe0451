//! Parses key presses from the bytes that a terminal sends.

/// A key press.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Letter(char),
    Enter,
    Escape,
    Tab,
    Backspace,
    Up,
    Down,
    PageUp,
    PageDown,
    /// Ctrl-C.
    Interrupt,
}

/// Parses the key presses in one read from the terminal. Escape sequences that `tepui top` does not
/// use are skipped.
pub fn keys(bytes: &[u8]) -> Vec<Key> {
    let text = String::from_utf8_lossy(bytes);
    let mut keys = Vec::new();
    let mut rest = &*text;
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        let key = match c {
            '\u{3}' => Key::Interrupt,
            '\r' | '\n' => Key::Enter,
            '\t' => Key::Tab,
            '\u{8}' | '\u{7f}' => Key::Backspace,
            '\u{1b}' => match rest.strip_prefix(['[', 'O']) {
                None => Key::Escape,
                Some(after) => {
                    // A sequence ends at its first letter or tilde.
                    let end = after.find(|c: char| c.is_ascii_alphabetic() || c == '~');
                    let end = end.map_or(after.len(), |end| end + 1);
                    rest = &after[end..];
                    match &after[..end] {
                        "A" => Key::Up,
                        "B" => Key::Down,
                        "5~" => Key::PageUp,
                        "6~" => Key::PageDown,
                        _ => continue,
                    }
                }
            },
            c if c.is_control() => continue,
            c => Key::Letter(c),
        };
        keys.push(key);
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::{Key, keys};

    #[test]
    fn sequences_are_single_keys() {
        let sent = b"j\x1b[A\x1bOB\x1b[6~\x1b[1;5C/\x03";
        let wanted = [
            Key::Letter('j'),
            Key::Up,
            Key::Down,
            Key::PageDown,
            Key::Letter('/'),
            Key::Interrupt,
        ];
        assert_eq!(keys(sent), wanted);
        assert_eq!(keys(b"\x1b"), [Key::Escape]);
        assert_eq!(keys("é\r".as_bytes()), [Key::Letter('é'), Key::Enter]);
    }
}
