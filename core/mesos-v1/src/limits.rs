//! How deep and how large a message may be. The caller limits the length of bodies and records.

/// How many levels of messages may be nested.
pub const DEPTH_MAX: usize = 100;

/// How much memory the messages of one body may take. An empty message has two bytes in the body
/// and hundreds in memory, so a limit on the body's length is not enough.
pub const MEMORY_BYTES_MAX: usize = 256 << 20;

/// The memory that is still available for decoding the messages of one body.
#[derive(Debug)]
pub struct Budget {
    bytes_left: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Budget {
            bytes_left: MEMORY_BYTES_MAX,
        }
    }
}

impl Budget {
    /// Subtracts `bytes` from the budget. Returns false if fewer are left.
    #[must_use]
    pub fn spend(&mut self, bytes: usize) -> bool {
        match self.bytes_left.checked_sub(bytes) {
            Some(left) => {
                self.bytes_left = left;
                true
            }
            None => false,
        }
    }
}
