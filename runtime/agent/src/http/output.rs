//! Serves `stdout` and `stderr` through `/files`. Offsets count from the container's start, and
//! older output may have been deleted.
//!
//! Many clients advance their offset by the length of each response, and `READ_FILE` offers no
//! alternative. Deleted output is therefore replaced by a notice of the same length, unless the
//! client sets `exact`.

use crate::container::output::{Kept, Piece};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use std::io::{self, Cursor, Read};
use tepui_node::http::download;

fn sentence(missed: u64) -> String {
    format!("[{missed} bytes of output are no longer kept]")
}

/// A line of exactly `length` bytes that reports `missed` bytes. Blank if the text does not fit.
fn notice(missed: u64, length: u64) -> Vec<u8> {
    let length = length as usize;
    let text = format!("\n{}", sentence(missed));
    let mut line = match text.len() < length {
        true => text.into_bytes(),
        false => Vec::new(),
    };
    line.resize(length.saturating_sub(1), b' ');
    line.resize(length, b'\n');
    line
}

/// Reads from `offset` on. Also returns how many bytes from there on are no longer kept. Unless
/// `is_exact`, the piece is then a notice that ends where the kept output begins.
pub(super) fn read(
    kept: &mut Kept,
    offset: u64,
    length: u64,
    is_exact: bool,
) -> io::Result<(Piece, u64)> {
    let mut piece = kept.read(offset, length)?;
    let missed = piece.offset - offset;
    if missed > 0 && !is_exact {
        let length = length.min(missed);
        piece.offset -= length;
        piece.bytes = notice(missed, length);
    }
    Ok((piece, missed))
}

/// Reads sequentially from an offset. A download's length is sent first, so output that is deleted
/// before the client receives it must be replaced by a notice.
struct Reader {
    kept: Kept,
    offset: u64,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len() as u64;
        let (Piece { bytes, .. }, _) = read(&mut self.kept, self.offset, length, false)?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }
}

/// The output from `from` on, as a download. If some of it is deleted and `is_exact`, the response
/// is 410 with the oldest offset that is kept.
pub(super) fn download_from(kept: Kept, from: u64, is_exact: bool, name: &str) -> Response {
    if is_exact && from < kept.first() {
        return (StatusCode::GONE, kept.first().to_string()).into_response();
    }
    let bytes = kept.size().saturating_sub(from);
    download::stream(Box::new(Reader { kept, offset: from }), bytes, name)
}

/// All output that is kept, as a download. Its first line reports what is deleted, if anything is.
pub(super) fn download_all(kept: Kept, name: &str) -> Response {
    let offset = kept.first();
    let line = match offset {
        0 => String::new(),
        missed => format!("{}\n", sentence(missed)),
    };
    let bytes = line.len() as u64 + kept.size() - offset;
    let all = Cursor::new(line).chain(Reader { kept, offset });
    download::stream(Box::new(all), bytes, name)
}
