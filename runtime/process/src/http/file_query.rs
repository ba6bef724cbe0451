//! Parses the query parameters of `/files/read` and `/files/download`. Both masters and agents use
//! this module.

use super::reply::Parameters;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use tepui_mesos::media::Refusal;

/// The most that one read returns: sixteen pages, as in Mesos. For more, clients repeat the
/// request.
pub const READ_BYTES_MAX: u64 = 16 * 4096;

/// The required parameter `path`.
///
/// # Errors
/// If it is missing or empty.
pub fn path(asked: &Parameters) -> Result<&str, Refusal> {
    let path = asked.get("path").filter(|path| !path.is_empty());
    path.ok_or_else(|| Refusal::bad("Expecting 'path=value' in query.\n"))
}

/// The requested part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Portion {
    /// The first byte. If it is `None`, only the file's size is requested.
    pub offset: Option<u64>,
    /// The maximum length in bytes.
    pub length: u64,
}

impl Portion {
    /// Reads `offset` and `length` from a query. As in Mesos, -1 counts as missing.
    ///
    /// # Errors
    /// If `offset` or `length` is not an integer, or less than -1.
    pub fn asked(asked: &Parameters) -> Result<Portion, Refusal> {
        let offset = number(asked, "offset")?;
        Ok(Portion::new(offset, number(asked, "length")?))
    }

    /// The portion that a client asks for, but no more than [`READ_BYTES_MAX`].
    #[must_use]
    pub fn new(offset: Option<u64>, length: Option<u64>) -> Portion {
        let length = length.unwrap_or(READ_BYTES_MAX).min(READ_BYTES_MAX);
        Portion { offset, length }
    }

    /// Reads the portion and the file's size. This blocks while the disk is read.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(self, mut file: File) -> io::Result<(Vec<u8>, u64)> {
        let size = file.metadata()?.len();
        let mut bytes = Vec::new();
        // As in Mesos, an offset past the end returns no bytes. Do not seek there: the kernel
        // rejects an offset beyond the maximum file size.
        if let Some(offset) = self.offset.filter(|offset| *offset < size) {
            file.seek(SeekFrom::Start(offset))?;
            file.take(self.length).read_to_end(&mut bytes)?;
        }
        Ok((bytes, size))
    }

    /// Builds the JSON response of `/files/read` from the `bytes` that were read. `size` is the
    /// size of the whole file.
    #[must_use]
    pub fn shown(self, bytes: &[u8], size: u64) -> serde_json::Value {
        let (data, at) = match self.offset {
            None => (String::new(), size),
            Some(start) => (whole_text(bytes, start, size), start),
        };
        serde_json::json!({ "data": data, "offset": at })
    }
}

fn number(asked: &Parameters, name: &str) -> Result<Option<u64>, Refusal> {
    let Some(given) = asked.get(name) else {
        return Ok(None);
    };
    let Ok(number) = given.parse::<i64>() else {
        let message = format!("Failed to parse {name}: Failed to convert '{given}' to number.\n");
        return Err(Refusal::bad(message));
    };
    match u64::try_from(number) {
        Ok(number) => Ok(Some(number)),
        Err(_) if number == -1 => Ok(None),
        Err(_) => Err(Refusal::bad(format!(
            "Negative {name} provided: {number}.\n"
        ))),
    }
}

/// Converts bytes to text. A character that is cut off at the end of the portion is left out. The
/// client receives it with the next portion, which begins where this text ends.
fn whole_text(bytes: &[u8], start: u64, size: u64) -> String {
    let more = start + (bytes.len() as u64) < size;
    let cut = match std::str::from_utf8(bytes) {
        Err(error) if more && error.error_len().is_none() && error.valid_up_to() > 0 => {
            error.valid_up_to()
        }
        _ => bytes.len(),
    };
    String::from_utf8_lossy(&bytes[..cut]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn numbers_are_read_or_refused_in_mesos_words() {
        let asked = |query: &str| Portion::asked(&Parameters::read(query));
        let all = Portion {
            offset: None,
            length: READ_BYTES_MAX,
        };
        assert_eq!(asked(""), Ok(all));
        assert_eq!(asked("offset=-1&length=-1"), Ok(all));
        let some = asked("offset=3&length=99999999").unwrap();
        assert_eq!((some.offset, some.length), (Some(3), READ_BYTES_MAX));
        let refused = |query: &str| asked(query).unwrap_err().text;
        assert_eq!(refused("offset=-2"), "Negative offset provided: -2.\n");
        let text = "Failed to parse length: Failed to convert 'x' to number.\n";
        assert_eq!(refused("length=x"), text);
    }

    #[test]
    fn nothing_is_behind_the_end_of_a_file() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(b"hello").unwrap();
        for (offset, bytes) in [(3, "lo"), (5, ""), (i64::MAX as u64, ""), (u64::MAX, "")] {
            let portion = Portion {
                offset: Some(offset),
                length: READ_BYTES_MAX,
            };
            let read = portion.read(file.reopen().unwrap()).unwrap();
            assert_eq!(read, (bytes.as_bytes().to_vec(), 5), "{offset}");
        }
    }

    #[test]
    fn a_character_that_is_cut_comes_with_the_next_portion() {
        let text = "aé".as_bytes();
        assert_eq!(whole_text(&text[..2], 0, 3), "a");
        assert_eq!(whole_text(&text[1..], 1, 3), "é");
        // At the end of the file, no later read can complete a cut character, so it becomes a
        // replacement character.
        assert_eq!(whole_text(&text[..2], 0, 2), "a\u{fffd}");
    }
}
