//! How much a container reads from and writes to block devices.

use super::directory::Directory;
use super::hierarchy::Version;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;

/// The part of [`Statistics`](super::Statistics) about block devices, named as in Mesos.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockIoStatistics {
    /// One entry for each device. On cgroup v1, an additional entry has the sum over all devices.
    pub throttling: Vec<BlockIo>,
}

/// The block I/O statistics of one device: the number of operations, and the bytes that they
/// transferred.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockIo {
    /// The device that these statistics are for. `None` if they are the sum over all devices.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device: Option<DeviceNumber>,
    /// How many operations of each kind there were.
    pub io_serviced: Vec<BlockIoValue>,
    /// How many bytes the operations of each kind transferred.
    pub io_service_bytes: Vec<BlockIoValue>,
}

/// The number of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DeviceNumber {
    /// The device's major number, which identifies its kernel driver.
    pub major_number: u64,
    /// The minor device number, which distinguishes the devices of one kernel driver.
    pub minor_number: u64,
}

/// A cgroup's block I/O counter for one kind of operation, such as reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockIoValue {
    /// `READ`, `WRITE`, `SYNC`, `ASYNC`, `DISCARD` or `TOTAL`.
    pub op: String,
    /// The sum for this kind of operation: a number of operations or a number of bytes, depending
    /// on the statistic.
    pub value: u64,
}

type ByDevice = BTreeMap<Option<DeviceNumber>, BlockIo>;

/// Reads the statistics of a cgroup.
pub fn read(directory: &Directory) -> BlockIoStatistics {
    let text = |name| fs::read_to_string(directory.path.join(name)).unwrap_or_default();
    let mut devices = ByDevice::new();
    match directory.version {
        Version::One => {
            for (device, value) in parse_1(&text("blkio.throttle.io_serviced")) {
                devices.entry(device).or_default().io_serviced.push(value);
            }
            for (device, value) in parse_1(&text("blkio.throttle.io_service_bytes")) {
                let device = devices.entry(device).or_default();
                device.io_service_bytes.push(value);
            }
        }
        Version::Two => devices = parse_2(&text("io.stat")),
    }
    let throttling = devices
        .into_iter()
        .map(|(device, io)| BlockIo { device, ..io });
    BlockIoStatistics {
        throttling: throttling.collect(),
    }
}

/// Parses cgroup v1 statistics, with lines such as `8:0 Read 4096` and `Total 4096`.
fn parse_1(text: &str) -> impl Iterator<Item = (Option<DeviceNumber>, BlockIoValue)> {
    text.lines().filter_map(|line| {
        let (rest, value) = line.rsplit_once(' ')?;
        let (device, op) = match rest.split_once(' ') {
            Some((device, op)) => (Some(number(device)?), op),
            None => (None, rest),
        };
        let op = op.to_uppercase();
        let value = value.parse().ok()?;
        Some((device, BlockIoValue { op, value }))
    })
}

/// Parses cgroup v2 statistics, with lines such as `8:0 rbytes=4096 wbytes=0 rios=1 wios=0 dbytes=0
/// dios=0`.
fn parse_2(text: &str) -> ByDevice {
    let mut devices = ByDevice::new();
    for line in text.lines() {
        let mut words = line.split(' ');
        let Some(device) = words.next().and_then(number) else {
            continue;
        };
        let io = devices.entry(Some(device)).or_default();
        for (name, value) in words.filter_map(|word| word.split_once('=')) {
            let op = match name.chars().next() {
                Some('r') => "READ",
                Some('w') => "WRITE",
                Some('d') => "DISCARD",
                _ => continue,
            };
            let values = match name.get(1..) {
                Some("ios") => &mut io.io_serviced,
                Some("bytes") => &mut io.io_service_bytes,
                _ => continue,
            };
            if let Ok(value) = value.parse() {
                let op = op.to_owned();
                values.push(BlockIoValue { op, value });
            }
        }
    }
    devices
}

fn number(text: &str) -> Option<DeviceNumber> {
    let (major, minor) = text.split_once(':')?;
    Some(DeviceNumber {
        major_number: major.parse().ok()?,
        minor_number: minor.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_are_parsed() {
        let found: Vec<_> = parse_1("8:0 Read 4096\n8:0 Total 4096\nTotal 4096\nx\n").collect();
        let device = DeviceNumber {
            major_number: 8,
            minor_number: 0,
        };
        assert_eq!(found.len(), 3);
        assert_eq!(found[0].0, Some(device));
        assert_eq!(found[0].1.op, "READ");
        assert_eq!(found[2].0, None);
        let found = parse_2("8:0 rbytes=4096 wbytes=0 rios=1 wios=0 cost.usage=1\n1 rios=1\n");
        let io = &found[&Some(device)];
        assert_eq!((io.io_serviced.len(), io.io_service_bytes.len()), (2, 2));
        assert_eq!(io.io_service_bytes[0].value, 4_096);
    }
}
