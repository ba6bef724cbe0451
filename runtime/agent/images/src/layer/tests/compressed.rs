//! Compression formats, and damaged layers.

use super::{Layer, is_root, unpack_blob};
use crate::options::Limits;
use flate2::Compression;
use flate2::write::GzEncoder;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use std::fs;
use std::io::Write;
use std::process::Command;

fn archive() -> Vec<u8> {
    let text: Vec<u8> = (0..300_000_u32)
        .flat_map(|number| (number / 7).to_le_bytes())
        .collect();
    Layer::new().file("a", &text).file("b", b"b").bytes()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn all_forms_are_unpacked() {
    if !is_root() {
        return;
    }
    let archive = archive();
    let (first, second) = archive.split_at(archive.len() / 2);
    let zstd = |bytes| compress_to_vec(bytes, CompressionLevel::Fastest);
    let skipped = [b"\x50\x2a\x4d\x18\x03\0\0\0abc".as_slice()];
    let forms = [
        ("plain", archive.clone()),
        ("gzip", gzip(&archive)),
        ("gzip in parts", [gzip(first), gzip(second)].concat()),
        ("zstd", zstd(&archive[..])),
        (
            "zstd in parts",
            [zstd(first), zstd(&[]), skipped.concat(), zstd(second)].concat(),
        ),
        (
            "zstd with a start",
            [skipped.concat(), zstd(&archive[..]), skipped.concat()].concat(),
        ),
    ];
    for (name, blob) in forms {
        let attempt = unpack_blob(&blob, &archive, Limits::default());
        assert!(attempt.result.is_ok(), "{name}: {}", attempt.error());
        assert_eq!(fs::read(attempt.path("b")).unwrap(), b"b", "{name}");
    }
}

/// The real `zstd` tool uses more features of the format than the encoder in the other tests does.
#[test]
fn the_output_of_zstd_is_unpacked() {
    let archive = archive();
    let mut input = tempfile::NamedTempFile::new().unwrap();
    input.write_all(&archive).unwrap();
    for arguments in [&["-1"][..], &["-19", "--long=26"], &["-3", "--no-check"]] {
        let output = Command::new("zstd")
            .args(arguments)
            .arg("-c")
            .arg(input.path())
            .output();
        let Ok(output) = output else {
            tepui_needs::skip("zstd is not installed");
            return;
        };
        if !is_root() {
            return;
        }
        let attempt = unpack_blob(&output.stdout, &archive, Limits::default());
        assert!(attempt.result.is_ok(), "{arguments:?}: {}", attempt.error());
    }
}

#[test]
fn archives_without_an_end_mark_are_complete() {
    if !is_root() {
        return;
    }
    let mut archive = Layer::new().file("a", b"a").bytes();
    archive.truncate(1024);
    let attempt = unpack_blob(&archive, &archive, Limits::default());
    assert!(attempt.result.is_ok(), "{}", attempt.error());
}

#[test]
fn damaged_layers_are_refused() {
    if !is_root() {
        return;
    }
    let archive = archive();
    let short = archive[..archive.len() / 2].to_vec();
    let mut changed = gzip(&archive);
    let middle = changed.len() / 2;
    changed[middle] ^= 1;
    let cases = [
        (
            "another archive",
            gzip(&Layer::new().file("a", b"").bytes()),
            "has the digest",
        ),
        (
            "data after the end",
            [&archive[..], b"x"].concat(),
            "has the digest",
        ),
        ("cut off", short, "ends within a member"),
        (
            "cut off gzip",
            gzip(&archive)[..1000].to_vec(),
            "invalid image",
        ),
        ("changed gzip", changed, "invalid image"),
        ("empty", Vec::new(), "has the digest"),
        ("text", vec![b'x'; 4096], "invalid image"),
        ("bzip2", b"BZh9".to_vec(), "bzip2"),
        ("xz", b"\xfd7zXZ\0".to_vec(), "xz"),
        (
            "false zstd",
            b"\x28\xb5\x2f\xfdxxxxxxxxxxxxxxxx".to_vec(),
            "invalid image",
        ),
    ];
    for (name, blob, reason) in cases {
        let error = unpack_blob(&blob, &archive, Limits::default()).error();
        assert!(error.contains(reason), "{name}: {error}");
    }
}
