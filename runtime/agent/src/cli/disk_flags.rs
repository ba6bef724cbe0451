//! Flags about the agent's disk.

use crate::container::disk::{ImageRule, Policy};
use crate::container::output::{self, Limit, Rotation};
use crate::container::roots::image_name;
use clap::Args;
use serde::Deserialize;
use serde_json::Value;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use tepui_mesos::{bytes, duration, json, v1};

/// When sandboxes are deleted, how much space new tasks need, and how much output is kept.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub(crate) struct DiskFlags {
    /// How long to keep the sandbox of a stopped container. The fuller the disk, the sooner it is
    /// deleted: after gc_delay * (1 - gc_disk_headroom - used fraction of the disk).
    #[arg(
        long,
        env = "TEPUI_GC_DELAY",
        default_value = "1weeks",
        value_parser = duration::parse
    )]
    pub(super) gc_delay: Duration,
    /// The fraction of the disk, from 0.0 to 1.0, to keep free by deleting old sandboxes.
    #[arg(
        long,
        env = "TEPUI_GC_DISK_HEADROOM",
        default_value_t = 0.1,
        value_parser = share
    )]
    pub(super) gc_disk_headroom: f64,
    /// How often to check for old sandboxes.
    #[arg(
        long,
        env = "TEPUI_DISK_WATCH_INTERVAL",
        default_value = "1mins",
        value_parser = duration::parse
    )]
    pub(super) disk_watch_interval: Duration,
    /// The minimum free space on the disk of --work_dir. Below it, the agent offers no resources
    /// and rejects tasks. Image pulls also leave this much free. A number of bytes or a size such
    /// as 2GB; 0 disables the check [default: one percent of the disk, at most 256 MiB].
    #[arg(long, env = "TEPUI_MIN_FREE_DISK_BYTES", value_parser = size)]
    pub(super) min_free_disk_bytes: Option<u64>,
    /// When to delete unused images, in Mesos' JSON format or as file:///path [default: like
    /// sandboxes, after gc_delay or sooner on a fuller disk].
    #[arg(long, env = "TEPUI_IMAGE_GC_CONFIG")]
    pub(super) image_gc_config: Option<ImageGc>,
    /// The size at which a task's stdout and stderr are rotated; 0 disables rotation. A task can
    /// override this by setting the same environment variable.
    #[arg(
        long,
        env = "TEPUI_OUTPUT_FILE_SIZE",
        default_value = "10MB",
        value_parser = output::parse_size
    )]
    output_file_size: u64,
    /// How many rotated files to keep for each of stdout and stderr, from 1 to 100. A task can
    /// override this by setting the same environment variable.
    #[arg(
        long,
        env = "TEPUI_OUTPUT_OLD_FILES",
        default_value = "4",
        value_parser = output::parse_old_files
    )]
    output_old_files: usize,
    /// The maximum amount of stdout, and of stderr, that a task can keep by overriding the limits.
    /// Rotated output does not count towards the task's disk quota.
    #[arg(long, env = "TEPUI_OUTPUT_MAX_SIZE", default_value = "2GB", value_parser = size)]
    output_max_size: u64,
}

/// The value of `--image_gc_config`.
#[derive(Clone, Debug)]
pub(super) struct ImageGc {
    rule: ImageRule,
    kept: Vec<String>,
}

/// The JSON format of `--image_gc_config`, as in Mesos.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ImageGcConfig {
    image_disk_headroom: f64,
    image_disk_watch_interval: DurationInfo,
    #[serde(default)]
    excluded_images: Vec<Value>,
}

#[derive(Deserialize)]
struct DurationInfo {
    nanoseconds: u64,
}

/// Why the value of `--image_gc_config` is invalid.
#[derive(Debug, thiserror::Error)]
pub enum InvalidImageGc {
    #[error("{path}: {error}")]
    Read { path: String, error: std::io::Error },
    #[error(
        "{0}; expected for example {{\"image_disk_headroom\":0.1,\
         \"image_disk_watch_interval\":{{\"nanoseconds\":3600000000000}}}}"
    )]
    Json(serde_json::Error),
    #[error("image_disk_headroom is a number from 0.0 to 1.0")]
    Headroom,
    #[error("{0}")]
    Image(String),
}

impl FromStr for ImageGc {
    type Err = InvalidImageGc;

    fn from_str(text: &str) -> Result<ImageGc, InvalidImageGc> {
        let read = |path: &str| {
            tepui_process::text_file::read(path).map_err(|error| InvalidImageGc::Read {
                path: path.to_owned(),
                error,
            })
        };
        let path = text
            .strip_prefix("file://")
            .or(Some(text).filter(|text| text.starts_with('/')));
        let text = path.map_or_else(|| Ok(text.to_owned()), read)?;
        let config: ImageGcConfig = serde_json::from_str(&text).map_err(InvalidImageGc::Json)?;
        if !(0.0..=1.0).contains(&config.image_disk_headroom) {
            return Err(InvalidImageGc::Headroom);
        }
        let images = config.excluded_images.iter().map(|image| {
            let image: v1::Image = json::decode(image.to_string().as_bytes())
                .map_err(|error| format!("excluded_images: {error}"))?;
            image_name(&image).map(String::from)
        });
        Ok(ImageGc {
            rule: ImageRule {
                headroom: config.image_disk_headroom,
                interval: Duration::from_nanos(config.image_disk_watch_interval.nanoseconds),
            },
            kept: images
                .collect::<Result<_, _>>()
                .map_err(InvalidImageGc::Image)?,
        })
    }
}

impl DiskFlags {
    /// The names and values of the flags that Mesos also has.
    pub(super) fn texts(&self) -> [(&'static str, String); 3] {
        [
            ("gc_delay", duration::format(self.gc_delay)),
            ("gc_disk_headroom", self.gc_disk_headroom.to_string()),
            (
                "disk_watch_interval",
                duration::format(self.disk_watch_interval),
            ),
        ]
    }

    pub(super) fn policy(&self) -> Policy {
        Policy {
            delay: self.gc_delay,
            headroom: self.gc_disk_headroom,
            interval: self.disk_watch_interval,
            margin_bytes: self.min_free_disk_bytes,
            images: self.image_gc_config.as_ref().map(|config| config.rule),
        }
    }

    /// The settings for rotating task output. `None` if the file system of `work_dir` does not
    /// support rotation.
    pub(super) fn rotation(&self, work_dir: &Path) -> Option<Rotation> {
        if !output::is_supported(work_dir) {
            tracing::warn!(
                "the output of tasks is not rotated, because the file system of --work_dir cannot \
                 free parts of a file: use ext4, XFS, Btrfs or ZFS"
            );
            return None;
        }
        let default = Limit {
            file_bytes: self.output_file_size,
            old_files: self.output_old_files,
        };
        Some(Rotation {
            default,
            kept_bytes_max: self.output_max_size,
        })
    }

    /// The images that are never deleted.
    pub(super) fn kept_images(&self) -> Vec<String> {
        let config = self.image_gc_config.as_ref();
        config.map_or_else(Vec::new, |config| config.kept.clone())
    }
}

fn size(text: &str) -> Result<u64, String> {
    text.parse()
        .or_else(|_| bytes::parse(text))
        .map_err(|error| error.to_string())
}

fn share(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => Err(String::from("expected a number from 0.0 to 1.0")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rule_for_images_has_the_format_of_mesos() {
        let config = r#"{"image_disk_headroom":0.1,
            "image_disk_watch_interval":{"nanoseconds":3600000000000},"excluded_images":
            [{"type":"DOCKER","docker":{"name":"nginx"}}]}"#;
        let parsed: ImageGc = config.parse().unwrap();
        assert_eq!(parsed.rule.interval, Duration::from_secs(3600));
        assert_eq!(parsed.kept, ["nginx"]);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), config).unwrap();
        let path = file.path().display();
        for address in [format!("file://{path}"), path.to_string()] {
            assert_eq!(address.parse::<ImageGc>().unwrap().kept, parsed.kept);
        }
        for wrong in [
            "{}",
            "/no/such",
            &config.replace("0.1", "2"),
            &config.replace("DOCKER", "APPC"),
        ] {
            assert!(wrong.parse::<ImageGc>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_margin_may_have_a_unit() {
        assert_eq!(
            (size("7"), size("1KB"), size("0")),
            (Ok(7), Ok(1024), Ok(0))
        );
        assert!(size("x").is_err());
    }
}
