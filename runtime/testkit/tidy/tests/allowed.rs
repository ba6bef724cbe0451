//! Known exceptions to the rules. These lists may only shrink: a test fails if an exception grows,
//! or if it is no longer needed.

/// Files of more than 700 lines, with the number of lines.
pub const LONG_FILES: &[(&str, usize)] = &[];

/// Files with lines of more than 100 characters, with the number of such lines.
pub const LONG_LINES: &[(&str, usize)] = &[];

/// Functions of more than 100 lines: file and name, with the number of lines.
pub const LONG_FUNCTIONS: &[(&str, usize)] = &[];

/// Banned words in the core: file, line and finding, as the test prints them.
pub const IMPURE: &[(&str, usize)] = &[];
