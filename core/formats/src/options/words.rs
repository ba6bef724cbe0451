//! Splits a command into words as a shell would, but expands nothing.
//!
//! `shlex` would drop everything from a `#` on, and cannot tell a quoted `;` from an operator.

use alloc::string::String;
use alloc::vec::Vec;

/// The words of `line`.
///
/// # Errors
/// If a quote is not closed, or the line needs a shell. The message says what to do.
pub(super) fn split(line: &str) -> Result<Vec<String>, &'static str> {
    const OPEN_QUOTE: &str = "has a quote that is not closed";
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = line.chars();
    while let Some(next) = chars.next() {
        match next {
            _ if next.is_ascii_whitespace() => words.extend(word.take()),
            '\\' => match chars.next() {
                Some('\n') => {}
                Some(escaped) => word.get_or_insert_default().push(escaped),
                None => return Err("must not end with a backslash"),
            },
            '\'' | '"' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next().ok_or(OPEN_QUOTE)? {
                        inner if inner == next => break,
                        '\\' if next == '"' => {
                            let escaped = chars.next().ok_or(OPEN_QUOTE)?;
                            if !matches!(escaped, '"' | '\\' | '$' | '`') {
                                word.push('\\');
                            }
                            word.push(escaped);
                        }
                        inner => word.push(inner),
                    }
                }
            }
            // The program would get these as arguments, and the rest of the line would never run.
            ';' | '&' | '|' | '<' | '>' => {
                return Err(
                    "is not run by a shell, so ; & | < and > must be in quotes. For a shell, use \
                     cmd, or write [sh, -c, LINE]",
                );
            }
            _ => word.get_or_insert_default().push(next),
        }
    }
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn quotes_join_words_and_nothing_is_expanded() {
        let line = r#"  nginx -g 'daemon off;' "a \"b\" \d" $HOME c\ d '' "#;
        let expected = [
            "nginx",
            "-g",
            "daemon off;",
            r#"a "b" \d"#,
            "$HOME",
            "c d",
            "",
        ];
        assert_eq!(split(line).unwrap(), expected);
        for invalid in ["a 'b", "a \"b\\\"", "a\\", "migrate && serve"] {
            assert!(split(invalid).is_err(), "{invalid}");
        }
    }
}
