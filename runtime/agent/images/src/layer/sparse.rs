//! Files with holes, in the three forms that GNU tar and bsdtar write into extended headers.

use super::archive::number;
use super::refused;
use std::io::{self, Read};

/// The limit for the numbers in a map, two for each part of a file.
const NUMBERS_MAX: usize = 1 << 20;
const BLOCK: usize = 512;

/// What the records `GNU.sparse.*` say about a file.
#[derive(Debug, Default)]
pub(super) struct Sparse {
    pub(super) name: Option<Vec<u8>>,
    size: Option<u64>,
    /// The offset and the length of each part that the archive contains.
    map: Vec<u64>,
    /// The map is not in the records, but precedes the parts.
    has_map_in_content: bool,
}

fn invalid() -> io::Error {
    refused("it is a sparse file with an invalid map")
}

impl Sparse {
    /// Reads one record. `key` is the rest of its name.
    pub(super) fn set(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        match key {
            b"name" => self.name = Some(value.to_vec()),
            b"size" | b"realsize" => self.size = number(value),
            b"major" => self.has_map_in_content = value != b"0",
            b"map" | b"offset" | b"numbytes" => {
                for text in value.split(|byte| *byte == b',') {
                    push(&mut self.map, text)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The size of the file, and the offset and length of each part that follows in `content`.
    pub(super) fn parts(&self, content: &mut impl Read) -> io::Result<(u64, Vec<(u64, u64)>)> {
        let size = self.size.ok_or_else(invalid)?;
        let map = match self.has_map_in_content {
            true => read_map(content)?,
            false => self.map.clone(),
        };
        let mut parts = Vec::new();
        let mut end = 0;
        for part in map.chunks(2) {
            match *part {
                [offset, length] if (end..=size).contains(&offset) && length <= size - offset => {
                    end = offset + length;
                    parts.push((offset, length));
                }
                _ => return Err(invalid()),
            }
        }
        Ok((size, parts))
    }
}

fn push(map: &mut Vec<u64>, text: &[u8]) -> io::Result<()> {
    if map.len() >= NUMBERS_MAX {
        return Err(invalid());
    }
    map.push(number(text).ok_or_else(invalid)?);
    Ok(())
}

/// Reads whole blocks with one number on each line. The first is the count of parts.
fn read_map(content: &mut impl Read) -> io::Result<Vec<u64>> {
    let mut map = Vec::new();
    let mut line = Vec::new();
    // Each iteration adds a number, and their count is limited.
    while line.len() < BLOCK {
        let mut block = [0; BLOCK];
        content.read_exact(&mut block).map_err(|_| invalid())?;
        for byte in block {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            push(&mut map, &std::mem::take(&mut line))?;
            if map[0].checked_mul(2) == Some(map.len() as u64 - 1) {
                return Ok(map.split_off(1));
            }
        }
    }
    Err(invalid())
}
