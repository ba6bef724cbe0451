//! Refusals and notes, with their places.

use std::borrow::Cow;
use std::fmt;

/// What the reader says about one key. It is shown as `FILE:LINE: KEY: TEXT`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Remark {
    /// The file, relative to the project's directory if it is inside.
    pub file: String,
    /// The line, counting from 1.
    pub line: usize,
    /// The key's path, such as `services.web.ports[0]`. Empty for a whole file.
    pub key: String,
    /// The reason, and what to do.
    pub text: String,
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Remark {
            file,
            line,
            key,
            text,
        } = self;
        match key.as_str() {
            "" => write!(f, "{file}:{line}: {text}"),
            key => write!(f, "{file}:{line}: {key}: {text}"),
        }
    }
}

impl std::error::Error for Remark {}

/// The start of a user's text, for a message.
pub(crate) fn excerpt(text: &str) -> String {
    text.chars().take(100).collect()
}

/// A user's text as one word of a shell, for a flag that a message suggests.
pub(crate) fn quoted(word: &str) -> Cow<'_, str> {
    let quoter = shlex::Quoter::new().allow_nul(true);
    quoter.quote(word).expect("only NUL can be refused")
}
