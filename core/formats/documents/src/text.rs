//! Decodes the files that users write. Every reader of such a file calls [`text`].

use crate::SyntaxError;
use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;

/// Decodes UTF-8, or UTF-16 with a byte order mark, and drops the mark.
///
/// # Errors
/// If the bytes are damaged, in another encoding, or not text.
pub fn text(bytes: &[u8]) -> Result<Cow<'_, str>, SyntaxError> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    match encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]) {
        // UTF-32, and UTF-16 without a mark, often decode without an error, but into a text that is
        // full of zeros.
        Some(text) if !text.contains('\0') => Ok(text),
        None if encoding != UTF_8 => Err(SyntaxError::DamagedUtf16),
        None if !bytes.contains(&0) => {
            let lines = bytes[..Encoding::utf8_valid_up_to(bytes)].split(|byte| *byte == b'\n');
            let line = lines.count();
            Err(SyntaxError::NotUtf8 { line })
        }
        _ => Err(SyntaxError::ZeroBytes),
    }
}

/// Like [`text`], but does not copy a file in UTF-8, which can have gigabytes.
///
/// # Errors
/// As for [`text`].
pub fn into_text(mut bytes: Vec<u8>) -> Result<String, SyntaxError> {
    let mark = match text(&bytes)? {
        Cow::Owned(text) => return Ok(text),
        Cow::Borrowed(text) => bytes.len() - text.len(),
    };
    bytes.drain(..mark);
    Ok(String::from_utf8(bytes).expect("the text was borrowed from these bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "名: ü𝄞\n";
    const MARKED: &str = "\u{feff}名: ü𝄞\n";

    fn utf_16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes]
            .map(|bytes| text.encode_utf16().flat_map(bytes).collect())
    }

    fn utf_32(text: &str) -> [Vec<u8>; 2] {
        [u32::to_le_bytes, u32::to_be_bytes]
            .map(|bytes| text.chars().map(u32::from).flat_map(bytes).collect())
    }

    #[test]
    fn utf_8_and_marked_utf_16_are_decoded() {
        for bytes in [[PLAIN.into(), MARKED.into()], utf_16(MARKED)].concat() {
            assert_eq!(text(&bytes).unwrap(), PLAIN);
            assert_eq!(into_text(bytes).unwrap(), PLAIN);
        }
    }

    #[test]
    fn utf_32_and_unmarked_utf_16_are_refused() {
        let files = [utf_16(PLAIN), utf_16("a: 1"), utf_32(PLAIN), utf_32(MARKED)];
        for bytes in files.concat() {
            assert_eq!(text(&bytes), Err(SyntaxError::ZeroBytes), "{bytes:?}");
        }
    }

    #[test]
    fn damaged_bytes_are_refused() {
        let latin_1 = text(b"\xef\xbb\xbfa\ngr\xfcn\n");
        assert_eq!(latin_1, Err(SyntaxError::NotUtf8 { line: 2 }));
        // Half a code unit, and half a surrogate pair.
        for bytes in [&b"\xff\xfea\0b"[..], b"\xff\xfe\x34\xd8a\0"] {
            assert_eq!(text(bytes), Err(SyntaxError::DamagedUtf16));
        }
    }
}
