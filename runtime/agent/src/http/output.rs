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
use tepui_process::http::download;

fn sentence(missed: u64) -> String {
    format!("[{missed} bytes of output are no longer kept]")
}

/// A notice of exactly `length` bytes, which says that `missed` bytes of output were deleted. The
/// line is blank if the text does not fit.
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

/// Reads the output from `offset` on. Also returns how many bytes, starting at `offset`, have been
/// deleted by rotation. If some have and `is_exact` is false, the returned piece is a notice that
/// stands in for them, and ends where the remaining output begins.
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

/// Reads a task's output sequentially from an offset, for a download. The download's length is sent
/// before its content. So if output is deleted before the client receives it, the reader fills the
/// gap with a notice, or fails if the client has asked for exact output.
struct Reader {
    kept: Kept,
    offset: u64,
    is_exact: bool,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len() as u64;
        let (Piece { bytes, .. }, missed) = read(&mut self.kept, self.offset, length, false)?;
        if missed > 0 && self.is_exact {
            return Err(io::Error::other(sentence(missed)));
        }
        buffer[..bytes.len()].copy_from_slice(&bytes);
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }
}

/// A download of the output from offset `from` on. If some of that output has been deleted and
/// `is_exact` is set, the response is 410, with the oldest offset that is still available.
pub(super) fn download_from(kept: Kept, from: u64, is_exact: bool, name: &str) -> Response {
    if is_exact && from < kept.first() {
        return (StatusCode::GONE, kept.first().to_string()).into_response();
    }
    let bytes = kept.size().saturating_sub(from);
    let reader = Reader {
        kept,
        offset: from,
        is_exact,
    };
    download::stream(Box::new(reader), bytes, name)
}

/// Builds a response with all of the output that is still available, as a file download. If older
/// output has been deleted, the first line says so.
pub(super) fn download_all(kept: Kept, name: &str) -> Response {
    let offset = kept.first();
    let line = match offset {
        0 => String::new(),
        missed => format!("{}\n", sentence(missed)),
    };
    let bytes = line.len() as u64 + kept.size() - offset;
    let all = Cursor::new(line).chain(Reader {
        kept,
        offset,
        is_exact: false,
    });
    download::stream(Box::new(all), bytes, name)
}
