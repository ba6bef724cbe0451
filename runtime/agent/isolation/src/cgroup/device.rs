//! Which devices a container may use.

use super::Error;
use rustix::fs::{FileType, major, minor};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::Path;
use std::str::FromStr;

/// The device rules of every container, as in Mesos. A container may create any device file, but
/// may open only the devices that ordinary programs need.
const ALWAYS: [&str; 14] = [
    "c *:* m",
    "b *:* m",
    "c 1:3 rwm",    // null
    "c 1:5 rwm",    // zero
    "c 1:7 rwm",    // full
    "c 1:8 rwm",    // random
    "c 1:9 rwm",    // urandom
    "c 4:0 rwm",    // tty0
    "c 4:1 rwm",    // tty1
    "c 5:0 rwm",    // tty
    "c 5:1 rwm",    // console
    "c 5:2 rwm",    // ptmx
    "c 10:200 rwm", // net/tun
    "c 136:* rwm",  // pts/*
];

/// The type of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DeviceKind {
    /// For example a terminal or a GPU.
    #[serde(rename = "c")]
    Character,
    /// A block device, such as a disk.
    #[serde(rename = "b")]
    Block,
}

/// A device rule: a set of devices, and what a container may do with them. It is written in the
/// kernel's format, such as `c 1:3 rwm`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Device {
    /// The type of the devices that this rule applies to.
    pub kind: DeviceKind,
    /// The driver's number. `None` for all drivers.
    pub major: Option<u32>,
    /// The number among the driver's devices. `None` for all of them.
    pub minor: Option<u32>,
    /// Whether the device may be opened for reading.
    pub read: bool,
    /// Whether the device may be opened for writing.
    pub write: bool,
    /// Whether a file for the device may be created.
    pub create: bool,
}

impl Device {
    /// The device of this file, for example `/dev/nvidia0`, with full access.
    ///
    /// # Errors
    /// When there is no such device.
    pub fn at(path: &Path) -> Result<Device, Error> {
        let found = rustix::fs::stat(path).map_err(|errno| Error::DeviceNotFound {
            path: path.to_owned(),
            errno,
        })?;
        let kind = match FileType::from_raw_mode(found.st_mode) {
            FileType::CharacterDevice => DeviceKind::Character,
            FileType::BlockDevice => DeviceKind::Block,
            _ => return Err(Error::NotADevice(path.to_owned())),
        };
        Ok(Device {
            kind,
            major: Some(major(found.st_rdev)),
            minor: Some(minor(found.st_rdev)),
            read: true,
            write: true,
            create: true,
        })
    }

    /// Returns these devices plus those that every container may use.
    pub(super) fn with_usual(devices: &[Device]) -> Vec<Device> {
        let usual = ALWAYS.iter().filter_map(|device| device.parse().ok());
        usual.chain(devices.iter().cloned()).collect()
    }
}

impl fmt::Display for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            DeviceKind::Character => 'c',
            DeviceKind::Block => 'b',
        };
        let number = |number: Option<u32>| number.map_or(String::from("*"), |n| n.to_string());
        write!(f, "{kind} {}:{} ", number(self.major), number(self.minor))?;
        let access = [(self.read, "r"), (self.write, "w"), (self.create, "m")];
        let allowed = access.into_iter().filter(|(allowed, _)| *allowed);
        f.write_str(&allowed.map(|(_, letter)| letter).collect::<String>())
    }
}

impl FromStr for Device {
    type Err = Error;

    fn from_str(text: &str) -> Result<Device, Error> {
        let invalid = || Error::InvalidDevice(text.to_owned());
        let number = |part: &str| match part {
            "*" => Ok(None),
            digits => digits.parse().map(Some).map_err(|_| invalid()),
        };
        let parts: Vec<&str> = text.split(' ').collect();
        let [kind, numbers, access] = parts[..] else {
            return Err(invalid());
        };
        let (major, minor) = numbers.split_once(':').ok_or_else(invalid)?;
        if access.is_empty() || access.chars().any(|letter| !"rwm".contains(letter)) {
            return Err(invalid());
        }
        Ok(Device {
            kind: match kind {
                "c" => DeviceKind::Character,
                "b" => DeviceKind::Block,
                _ => return Err(invalid()),
            },
            major: number(major)?,
            minor: number(minor)?,
            read: access.contains('r'),
            write: access.contains('w'),
            create: access.contains('m'),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_form_is_the_kernels() {
        for text in ALWAYS {
            assert_eq!(text.parse::<Device>().unwrap().to_string(), text);
        }
        for text in [
            "", "c 1:3", "x 1:3 r", "c 1 r", "c a:3 r", "c 1:3 rx", "c 1:3 ",
        ] {
            assert!(text.parse::<Device>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_device_is_found_by_its_file() {
        let null = Device::at(Path::new("/dev/null")).unwrap();
        assert_eq!(null.to_string(), "c 1:3 rwm");
        let error = Device::at(Path::new("/etc")).unwrap_err();
        assert_eq!(error.to_string(), "/etc is not a device");
    }
}
