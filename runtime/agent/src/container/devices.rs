//! The operator's list of host devices that containers may use, in addition to the harmless default
//! devices such as `/dev/null`.

use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use tepui_isolation::cgroup::{self, Device};

/// The devices that the operator allows containers to use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllowedDevices {
    /// The access rule for each device.
    pub devices: Vec<Device>,
    /// The paths of the device files. They are added to containers with an image, which would
    /// otherwise lack them.
    pub files: Vec<PathBuf>,
}

/// The list of devices that containers may use, in Mesos' JSON format.
#[derive(Deserialize)]
struct Whitelist {
    allowed_devices: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    device: Named,
    access: Access,
}

#[derive(Deserialize)]
struct Named {
    path: PathBuf,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Access {
    read: bool,
    write: bool,
    mknod: bool,
}

/// Why the value of `--allowed_devices` is invalid.
#[derive(Debug, thiserror::Error)]
pub enum InvalidDevices {
    /// The value starts like JSON, but is not in Mesos' format.
    #[error(
        "{0}; expected paths such as /dev/fuse,/dev/kvm or {{\"allowed_devices\":\
         [{{\"device\":{{\"path\":\"/dev/fuse\"}},\"access\":{{\"read\":true}}}}]}}"
    )]
    Json(serde_json::Error),
    /// A path is missing, or is not a device file.
    #[error(transparent)]
    Device(#[from] cgroup::Error),
}

impl FromStr for AllowedDevices {
    type Err = InvalidDevices;

    /// Reads paths that are separated by commas, or Mesos' JSON object.
    fn from_str(text: &str) -> Result<AllowedDevices, InvalidDevices> {
        let mut allowed = AllowedDevices::default();
        if !text.trim_start().starts_with('{') {
            for path in text.split(',').filter(|path| !path.is_empty()) {
                allowed.devices.push(Device::at(Path::new(path))?);
                allowed.files.push(PathBuf::from(path));
            }
            return Ok(allowed);
        }
        let list: Whitelist = serde_json::from_str(text).map_err(InvalidDevices::Json)?;
        for entry in list.allowed_devices {
            allowed.devices.push(Device {
                read: entry.access.read,
                write: entry.access.write,
                create: entry.access.mknod,
                ..Device::at(&entry.device.path)?
            });
            allowed.files.push(entry.device.path);
        }
        Ok(allowed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_are_read() {
        let found = |text: &str| {
            let allowed: Result<AllowedDevices, _> = text.parse();
            let devices = allowed.map_err(|error| error.to_string())?.devices;
            let devices: Vec<_> = devices.iter().map(Device::to_string).collect();
            Ok::<_, String>(devices.join("; "))
        };
        assert_eq!(
            found("/dev/null,/dev/zero").unwrap(),
            "c 1:3 rwm; c 1:5 rwm"
        );
        let json = r#"{"allowed_devices": [
            {"device": {"path": "/dev/null"}, "access": {"read": true, "write": false}}
        ]}"#;
        assert_eq!(found(json).unwrap(), "c 1:3 r");
        assert_eq!(found("").unwrap(), "");
        assert!(found("/etc").unwrap_err().contains("not a device"));
        assert!(found("{}").unwrap_err().contains("expected paths"));
    }
}
