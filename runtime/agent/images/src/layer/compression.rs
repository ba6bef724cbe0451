//! Decompresses layers. The format is detected by the first bytes, because the declared type may be
//! wrong.

use super::refused;
use flate2::bufread::GzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;

const BUFFER: usize = 64 * 1024;
const MAGIC_BYTES: u64 = 8;

/// The most padding at the end of a file. tar fills its last record with zeros.
pub(super) const PADDING_BYTES_MAX: u64 = 16 << 20;

/// The uncompressed data passes between the threads in parts of this size.
const PART: usize = 256 * 1024;
/// How many parts may wait for the reader.
const PARTS_AHEAD: usize = 8;

/// The uncompressed contents of `blob`. A thread produces them while the caller writes files. It
/// ends when the reader is dropped.
pub(super) fn decompress(blob: File) -> io::Result<Box<dyn Read>> {
    let (sender, parts) = sync_channel(PARTS_AHEAD);
    let produce = move || {
        let copy = |mut source: Box<dyn Read>| {
            loop {
                let mut part = Vec::with_capacity(PART);
                let read = source.by_ref().take(PART as u64).read_to_end(&mut part);
                // Send the bytes before an error too, so that faults are reported in their order.
                if part.is_empty() || sender.send(Ok(part)).is_err() || read.is_err() {
                    return read.map(drop);
                }
            }
        };
        if let Err(error) = decoder(Box::new(blob)).and_then(copy) {
            // Sending fails only if the reader has already stopped.
            let _ = sender.send(Err(error));
        }
    };
    thread::Builder::new().spawn(produce)?;
    let current = Cursor::default();
    Ok(Box::new(Parts { parts, current }))
}

/// Reads the parts that another thread sends.
struct Parts {
    parts: Receiver<io::Result<Vec<u8>>>,
    current: Cursor<Vec<u8>>,
}

impl Read for Parts {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.fill_buf()?.is_empty()
            && let Ok(part) = self.parts.recv()
        {
            self.current = Cursor::new(part?);
        }
        self.current.read(buffer)
    }
}

/// The uncompressed contents of `blob`, which need not be compressed.
pub(super) fn decoder(mut blob: Box<dyn Read>) -> io::Result<Box<dyn Read>> {
    // One read from a connection may return less than a magic number.
    let mut start = Vec::new();
    blob.by_ref().take(MAGIC_BYTES).read_to_end(&mut start)?;
    let whole: Box<dyn Read> = Box::new(Cursor::new(start.clone()).chain(blob));
    let source = BufReader::with_capacity(BUFFER, whole);
    Ok(match start[..] {
        [0x1f, 0x8b, ..] => Box::new(Gzip(Some(GzDecoder::new(source)))),
        // Zstandard. The second pattern is the magic number of a skippable frame.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Box::new(Zstandard::new(source))
        }
        [b'B', b'Z', b'h', ..] => return Err(refused("it is compressed by bzip2: use gzip")),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => {
            return Err(refused("it is compressed by xz: use gzip"));
        }
        _ => Box::new(source),
    })
}

/// Skips zeros, and returns whether more follows. bsdtar pads what it writes to a pipe, after the
/// compression.
fn has_more(source: &mut dyn BufRead) -> io::Result<bool> {
    let mut skipped = 0;
    while skipped <= PADDING_BYTES_MAX {
        let bytes = source.fill_buf()?;
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        if zeros == 0 {
            return Ok(!bytes.is_empty());
        }
        source.consume(zeros);
        skipped += zeros as u64;
    }
    Err(refused("too many zeros follow its compressed data"))
}

/// Decompresses all members of a gzip file. `None` after the last.
struct Gzip(Option<GzDecoder<BufReader<Box<dyn Read>>>>);

impl Read for Gzip {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.0 {
            let count = member.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            let continues = has_more(member.get_mut())?;
            let ended = self.0.take().filter(|_| continues);
            self.0 = ended.map(|ended| GzDecoder::new(ended.into_inner()));
        }
        Ok(0)
    }
}

/// Decompresses all frames of a file. Some tools write one frame per file of the layer.
struct Zstandard {
    source: BufReader<Box<dyn Read>>,
    decoder: FrameDecoder,
}

impl Zstandard {
    fn new(source: BufReader<Box<dyn Read>>) -> Zstandard {
        Zstandard {
            source,
            decoder: FrameDecoder::new(),
        }
    }

    /// Starts the next frame, if there is one.
    fn next_frame(&mut self) -> io::Result<bool> {
        while has_more(&mut self.source)? {
            match self.decoder.init(&mut self.source) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    let mut skipped = (&mut self.source).take(u64::from(length));
                    io::copy(&mut skipped, &mut io::sink())?;
                }
                Err(error) => return Err(refused(error.to_string())),
            }
        }
        Ok(false)
    }
}

impl Read for Zstandard {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        loop {
            while self.decoder.can_collect() == 0 && !self.decoder.is_finished() {
                let one = BlockDecodingStrategy::UptoBlocks(1);
                let decoded = self.decoder.decode_blocks(&mut self.source, one);
                decoded.map_err(|error| refused(error.to_string()))?;
            }
            let count = self.decoder.read(buffer)?;
            // If the frame has no more data, continue with the next frame: an empty frame need not
            // be the end of the stream.
            if count > 0 || !self.next_frame()? {
                return Ok(count);
            }
        }
    }
}
