//! The flags of the recorder.

use clap::Args;
use std::path::{Path, PathBuf};

/// The default of `--recording_size` for masters. Other nodes do not record by default.
const SIZE_OF_MASTERS: u64 = 512 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(about = None, long_about = None)]
pub struct RecordingFlags {
    /// How much disk the flight recorder may use, such as 64MB or 2GB, or `off`. `tepui sim gather`
    /// collects its recording [default: 512MB on masters, otherwise off].
    #[arg(long = "recording_size", env = "TEPUI_RECORDING_SIZE")]
    #[arg(value_name = "SIZE", value_parser = size)]
    recording_size: Option<u64>,
    /// The flight recorder's directory, for this process alone [default: `recording` in
    /// --work_dir].
    #[arg(
        long = "recording_dir",
        env = "TEPUI_RECORDING_DIR",
        value_name = "DIR"
    )]
    recording_dir: Option<PathBuf>,
}

/// Where and what to record.
#[derive(Clone, Debug)]
pub struct Recording {
    pub directory: PathBuf,
    /// The limit of all segments together, in bytes.
    pub size: u64,
    pub role: &'static str,
    pub node: String,
}

impl RecordingFlags {
    /// The recording's directory. It may contain segments even if the recorder is off now.
    #[must_use]
    pub fn directory(&self, work_dir: &Path) -> PathBuf {
        let given = self.recording_dir.clone();
        given.unwrap_or_else(|| work_dir.join("recording"))
    }

    /// Whether the recorder is enabled without `--recording_dir`, and so requires a work directory.
    #[must_use]
    pub fn needs_work_dir(&self) -> bool {
        self.recording_size.is_some_and(|size| size > 0) && self.recording_dir.is_none()
    }

    /// The recording settings for a node. `None` if the recorder is off.
    #[must_use]
    pub fn of(&self, role: &'static str, node: String, work_dir: &Path) -> Option<Recording> {
        let default = if role == "master" { SIZE_OF_MASTERS } else { 0 };
        let size = self.recording_size.unwrap_or(default);
        (size > 0).then(|| Recording {
            directory: self.directory(work_dir),
            size,
            role,
            node,
        })
    }
}

fn size(text: &str) -> Result<u64, String> {
    let mut units = [("KB", 10), ("MB", 20), ("GB", 30)].into_iter();
    let bytes = units.find_map(|(unit, shift)| {
        let number: u32 = text.strip_suffix(unit)?.parse().ok()?;
        Some(u64::from(number) << shift)
    });
    match bytes {
        _ if ["off", "0"].contains(&text) => Ok(0),
        Some(bytes) if bytes >= 64 << 10 => Ok(bytes),
        _ => Err(String::from(
            "give a size of at least 64KB, such as 512MB or 2GB, or `off`",
        )),
    }
}
