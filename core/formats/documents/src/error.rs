//! The error type of the JSON reader and the YAML reader.

/// Why a file is not valid text, JSON or YAML.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SyntaxError {
    /// The file is in an encoding such as Latin-1.
    #[error("line {line} is not UTF-8: save the text as UTF-8")]
    NotUtf8 {
        /// The first invalid line, counting from 1.
        line: usize,
    },
    /// The file has the byte order mark of UTF-16, but is damaged.
    #[error("it is not valid UTF-16: save the text as UTF-8")]
    DamagedUtf16,
    /// The file is in an unsupported encoding of Unicode, or is binary.
    #[error(
        "it contains zero bytes, so it is UTF-32, UTF-16 without a byte order mark, or not text: \
         save the text as UTF-8"
    )]
    ZeroBytes,
    /// The JSON parser has rejected the file.
    #[error("{message}{}", cause.map(|cause| format!(": {cause}")).unwrap_or_default())]
    Json {
        /// The parser's message, which includes the line and the column.
        message: String,
        /// The probable mistake, if it is a common one.
        cause: Option<&'static str>,
    },
    /// The YAML is malformed, or a value does not have its key's type.
    #[error("line {line} column {column}: {problem}")]
    Yaml {
        /// The line, counting from 1.
        line: usize,
        /// The column, counting from 1.
        column: usize,
        /// A description of what is wrong with the YAML.
        problem: String,
    },
}
