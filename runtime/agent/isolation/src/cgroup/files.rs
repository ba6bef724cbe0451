//! Reads and writes the kernel's control files. Errors name the file and the value.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::Path;

/// Writes `value` with one system call, as the kernel requires.
///
/// # Errors
/// When the kernel refuses the value.
pub(crate) fn write(path: &Path, value: &str) -> Result<(), String> {
    try_write(path, value).map_err(|error| refused(path, value, &error))
}

/// Like [`write`], but does nothing if the file does not exist: older kernels lack some files.
///
/// # Errors
/// When the kernel refuses the value.
pub(crate) fn write_if_exists(path: &Path, value: &str) -> Result<(), String> {
    match try_write(path, value) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        written => written.map_err(|error| refused(path, value, &error)),
    }
}

/// Like [`write`], for several values. Opens the file only once.
///
/// # Errors
/// When the kernel refuses a value.
pub(crate) fn write_each(path: &Path, values: impl Iterator<Item = String>) -> Result<(), String> {
    let mut file = OpenOptions::new()
        .write(true)
        .open(path)
        .map_err(|error| format!("cannot open {}: {error}", path.display()))?;
    for value in values {
        let written = file.write_all(value.as_bytes());
        written.map_err(|error| refused(path, &value, &error))?;
    }
    Ok(())
}

fn refused(path: &Path, value: &str, error: &io::Error) -> String {
    format!("cannot write '{value}' to {}: {error}", path.display())
}

/// Like [`write`], but returns the original `io::Error`, so that the caller can handle specific
/// errors.
pub fn try_write(path: &Path, value: &str) -> io::Result<()> {
    // Do not pass `O_CREAT`. For a missing file, the kernel would then report "permission denied"
    // instead of "not found".
    let mut file = OpenOptions::new().write(true).open(path)?;
    file.write_all(value.as_bytes())
}

/// Reads a cgroup control file into a string.
pub fn text(path: &Path) -> io::Result<String> {
    // Control files report no length, so `fs::read_to_string` would read them in small steps.
    let mut text = String::with_capacity(4_096);
    File::open(path)?.take(u64::MAX).read_to_string(&mut text)?;
    Ok(text)
}

/// The number in the file; `u64::MAX` for `max`. `None` if the file does not exist.
pub fn number(path: &Path) -> Option<u64> {
    let text = text(path).ok()?;
    match text.trim() {
        "max" => Some(u64::MAX),
        number => number.parse().ok(),
    }
}

/// The lines `NAME NUMBER` of the file. Empty if the file does not exist.
pub fn numbers(path: &Path) -> BTreeMap<String, u64> {
    text(path)
        .map(|text| parse_numbers(&text))
        .unwrap_or_default()
}

fn parse_numbers(text: &str) -> BTreeMap<String, u64> {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines
        .filter_map(|(name, number)| Some((name.to_owned(), number.trim().parse().ok()?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_are_no_numbers_are_skipped() {
        let found = parse_numbers("anon 4096\nbroken\nfile x\noom_kill 1\n");
        assert_eq!(found.len(), 2);
        assert_eq!(found["oom_kill"], 1);
    }

    #[test]
    fn an_error_names_the_file_and_the_value() {
        let error = write(Path::new("/proc/self/none"), "1").unwrap_err();
        assert!(error.starts_with("cannot write '1' to /proc/self/none: "));
        assert_eq!(write_if_exists(Path::new("/proc/self/none"), "1"), Ok(()));
    }
}
