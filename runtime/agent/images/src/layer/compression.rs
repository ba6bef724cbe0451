//! Decompresses layers. The format is detected by the first bytes, because the declared type may be
//! wrong.

use super::refused;
use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};

const BUFFER: usize = 64 * 1024;

/// The uncompressed contents of `blob`.
pub(super) fn decompress(blob: File) -> io::Result<Box<dyn Read>> {
    let mut source = BufReader::with_capacity(BUFFER, blob);
    let start = source.fill_buf()?;
    Ok(match start {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(source)),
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

/// Decompresses all frames of a file. Some tools write one frame per file of the layer.
struct Zstandard {
    source: BufReader<File>,
    decoder: FrameDecoder,
}

impl Zstandard {
    fn new(source: BufReader<File>) -> Zstandard {
        Zstandard {
            source,
            decoder: FrameDecoder::new(),
        }
    }

    /// Starts the next frame, if there is one.
    fn next_frame(&mut self) -> io::Result<bool> {
        while !self.source.fill_buf()?.is_empty() {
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
