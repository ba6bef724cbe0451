//! Sparse files, in the three formats that GNU tar and bsdtar write into extended headers.

use super::archive::number;
use super::refused;
use std::io::{self, Read};

/// The maximum count of numbers in a sparse map. Each data region of a file takes two: its offset
/// and its length.
const NUMBERS_MAX: usize = 1 << 20;
const BLOCK: usize = 512;

/// What the records `GNU.sparse.*` say about a file.
#[derive(Debug, Default)]
pub(super) struct Sparse {
    pub(super) name: Option<Vec<u8>>,
    size: Option<u64>,
    /// The offset and the length of each data region that the archive contains.
    map: Vec<u64>,
    /// Whether the map is at the start of the member's content, before the data regions, instead of
    /// in the records.
    has_map_in_content: bool,
}

fn invalid() -> io::Error {
    refused("it is a sparse file with an invalid map")
}

impl Sparse {
    /// Stores the name, size or map data from one tar header record that describes a sparse file.
    /// `key` is the record's name without the prefix `GNU.sparse.`.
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

    /// Returns the file's full size, and the offset and length of each data region that follows in
    /// `content`.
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

/// Reads a sparse map from the member's content. The map fills whole blocks and has one number per
/// line. The first number is the count of data regions.
fn read_map(content: &mut impl Read) -> io::Result<Vec<u64>> {
    let mut map = Vec::new();
    let mut line = Vec::new();
    // The loop terminates: a block either completes a number, and the count of numbers is limited,
    // or it makes `line` too long.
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
