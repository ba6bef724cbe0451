//! Why a document cannot be read.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use tepui_apps::Problem;

/// The maximum number of problems that are reported for one document.
pub const PROBLEMS_MAX: usize = 100;

/// The problems of one document. `Display` lists them for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// Values have the wrong type or are missing.
    WrongTypes(Vec<WrongType>),
    /// All values have the right type, but some break rules.
    Invalid(Vec<Problem>),
}

/// A value that has the wrong type or is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrongType {
    /// Where the value is in the document, in the same format as [`Problem::path`].
    pub path: String,
    /// What the reader expected.
    pub mismatch: Mismatch,
}

/// How a value differs from what the reader expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each variant has its message")]
pub enum Mismatch {
    #[error("is missing")]
    Missing,
    #[error("expected a JSON object")]
    NotObject,
    #[error("expected a JSON array")]
    NotArray,
    #[error("expected a JSON string")]
    NotString,
    #[error("expected a JSON boolean")]
    NotBoolean,
    #[error("expected a JSON number")]
    NotNumber,
    #[error("expected a whole number")]
    NotWhole,
    #[error("expected a time such as 2026-01-02T03:04:05.678Z")]
    NotTime,
}

impl Mismatch {
    const ALL: [Mismatch; 8] = [
        Mismatch::Missing,
        Mismatch::NotObject,
        Mismatch::NotArray,
        Mismatch::NotString,
        Mismatch::NotBoolean,
        Mismatch::NotNumber,
        Mismatch::NotWhole,
        Mismatch::NotTime,
    ];

    /// The code that Marathon's clients expect.
    fn code(self) -> &'static str {
        match self {
            Mismatch::Missing => "error.path.missing",
            Mismatch::NotObject => "error.expected.jsobject",
            Mismatch::NotArray => "error.expected.jsarray",
            Mismatch::NotString => "error.expected.jsstring",
            Mismatch::NotBoolean => "error.expected.jsboolean",
            Mismatch::NotNumber => "error.expected.jsnumber",
            Mismatch::NotWhole => "error.expected.int",
            Mismatch::NotTime => "error.expected.date",
        }
    }

    /// The mismatch that a code in an error of the API stands for.
    #[must_use]
    pub fn of_code(code: &str) -> Option<Mismatch> {
        Mismatch::ALL.into_iter().find(|one| one.code() == code)
    }

    /// The expected form, in words that suit both YAML and JSON.
    #[must_use]
    pub fn in_words(self) -> &'static str {
        match self {
            Mismatch::Missing => "is missing",
            Mismatch::NotObject => "must have keys, as in {key: value}",
            Mismatch::NotArray => "must be a list, as in [first, second]",
            Mismatch::NotString => "must be a string",
            Mismatch::NotBoolean => "must be true or false",
            Mismatch::NotNumber => "must be a number",
            Mismatch::NotWhole => "must be a whole number",
            Mismatch::NotTime => "must be a time such as 2026-01-02T03:04:05.678Z",
        }
    }
}

impl WrongType {
    /// The problem as the API reports it, with the code that Marathon's clients expect.
    #[must_use]
    pub fn into_problem(self) -> Problem {
        Problem::new(self.path, self.mismatch.code())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<String> = match self {
            Error::WrongTypes(all) => {
                let line = |one: &WrongType| format!("{}: {}", one.path, one.mismatch);
                all.iter().map(line).collect()
            }
            Error::Invalid(all) => {
                let line = |one: &Problem| format!("{}: {}", one.path, one.message);
                all.iter().map(line).collect()
            }
        };
        f.write_str(&lines.join("; "))
    }
}

impl core::error::Error for Error {}
