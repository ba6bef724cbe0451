//! Reads the text files that flags name.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const BYTES_MAX: u64 = 16 << 20;

/// Reads a file of at most 16 MiB in UTF-8, or in UTF-16 with a byte order mark.
///
/// # Errors
/// If the file is unreadable, too large, or not such text. The error does not name the file.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    if file.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(io::Error::other("it is over the limit of 16 MiB"));
    }
    tepui_documents::into_text(bytes).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_decoded_and_its_size_is_limited() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"\xff\xfea\0").unwrap();
        assert_eq!(read(&file).unwrap(), "a");
        file.as_file().set_len(BYTES_MAX + 1).unwrap();
        assert!(read(&file).unwrap_err().to_string().contains("16 MiB"));
    }
}
