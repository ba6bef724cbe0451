//! The limits on how much of a container's stdout and stderr is retained when these files are
//! rotated.

use super::STREAMS;
use serde::{Deserialize, Serialize};
use tepui_mesos::bytes;

/// The block size. File systems can cut only whole blocks out of a file.
const BLOCK_BYTES: u64 = 4096;

/// The maximum number of old files of one stream. A reader opens all of them.
pub(super) const OLD_FILES_MAX: usize = 100;

/// The rotation limits for one stream, `stdout` or `stderr`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// The size above which the file is rotated. A multiple of 4096. Zero disables rotation.
    pub file_bytes: u64,
    /// How many old files are kept, from 1 to 100.
    pub old_files: usize,
}

/// The rotation settings from the agent's flags.
#[derive(Clone, Copy, Debug)]
pub struct Rotation {
    /// The output rotation limit for containers that do not set their own through environment
    /// variables.
    pub default: Limit,
    /// The maximum amount of output that a container may keep per stream. The agent must cap this,
    /// because rotated output does not count towards the container's `disk`.
    pub kept_bytes_max: u64,
}

impl Rotation {
    /// Returns the limits for each of [`STREAMS`] of a container with these environment variables.
    /// Also returns a message for each variable whose value is ignored.
    pub(super) fn limits(self, variables: &[(&str, &str)]) -> ([Limit; 2], Vec<String>) {
        let most = self.kept_bytes_max.max(self.default.kept_bytes());
        let mut ignored = Vec::new();
        let limits = STREAMS.map(|stream| {
            let limit = self.default.changed(stream, variables, &mut ignored);
            if limit.kept_bytes() <= most {
                return limit;
            }
            let [wanted, most] = [limit.kept_bytes(), most].map(bytes::format);
            ignored.push(format!(
                "The task's limits for {stream} are ignored: they would keep {wanted}, and the \
                 agent's --output_max_size allows {most}"
            ));
            self.default
        });
        ignored.sort();
        ignored.dedup();
        (limits, ignored)
    }
}

impl Limit {
    fn kept_bytes(self) -> u64 {
        self.file_bytes.saturating_mul(self.old_files as u64 + 1)
    }

    /// Applies the task's variables for `stream` to this limit. If a variable is set more than
    /// once, the last value wins.
    fn changed(
        mut self,
        stream: &str,
        variables: &[(&str, &str)],
        ignored: &mut Vec<String>,
    ) -> Limit {
        let stream = stream.to_ascii_uppercase();
        let mut apply = |variable: &str, set: &mut dyn FnMut(&str) -> Result<(), String>| {
            let found = variables.iter().rfind(|(name, _)| *name == variable);
            // The value may be a secret, so the message omits it.
            if let Some(Err(why)) = found.map(|(_, value)| set(value)) {
                ignored.push(format!("{variable} is ignored: {why}"));
            }
        };
        // The names with CONTAINER_LOGGER are those of Mesos' logrotate container logger.
        let of_mesos = format!("CONTAINER_LOGGER_MAX_{stream}_SIZE");
        for variable in ["TEPUI_OUTPUT_FILE_SIZE", &of_mesos] {
            apply(variable, &mut |text| {
                parse_size(text).map(|size| self.file_bytes = size)
            });
        }
        apply("TEPUI_OUTPUT_OLD_FILES", &mut |text| {
            parse_old_files(text).map(|count| self.old_files = count)
        });
        let options = format!("CONTAINER_LOGGER_LOGROTATE_{stream}_OPTIONS");
        apply(&options, &mut |text| {
            let mut words = text.split_whitespace().skip_while(|word| *word != "rotate");
            let count = words
                .nth(1)
                .map(str::parse::<usize>)
                .transpose()
                .map_err(|_| "'rotate' needs a number, as in 'rotate 9'")?;
            self.old_files = count.map_or(self.old_files, |count| count.clamp(1, OLD_FILES_MAX));
            Ok(())
        });
        self
    }
}

/// Parses a file size limit, and rounds it down to whole blocks.
///
/// # Errors
/// If the text is not a size, or the size is less than one block but not zero.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    let size = text.parse().or_else(|_| bytes::parse(text));
    match size.map_err(|error| error.to_string())? {
        1..BLOCK_BYTES => Err(String::from(
            "the smallest size is 4KB; 0 disables rotation",
        )),
        size => Ok(size - size % BLOCK_BYTES),
    }
}

/// Parses the number of rotated files to keep.
///
/// # Errors
/// If the number is out of range. Zero is not allowed, because each rotation would then delete
/// unread output.
pub(crate) fn parse_old_files(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(count @ 1..=OLD_FILES_MAX) => Ok(count),
        _ => Err(format!("expected a number from 1 to {OLD_FILES_MAX}")),
    }
}
