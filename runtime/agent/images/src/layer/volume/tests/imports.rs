//! Tests with tar files of other programs.

use super::*;

fn imported(file: &[u8], directory: &Path, limit: Limit) -> Result<(), String> {
    let target = Target {
        name: "volume".into(),
        directory: directory.into(),
        alias: Alias::Any,
        limit,
    };
    let source = Box::new(io::Cursor::new(file.to_vec()));
    import(source, &target, false).map_err(|error| {
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
        error.to_string()
    })
}

fn refusal(file: &[u8]) -> String {
    let root = tempfile::tempdir().unwrap();
    imported(file, &root.path().join("v"), Limit::Size(1 << 20)).unwrap_err()
}

/// The output of a shell script that runs in `directory`.
fn made(directory: &Path, script: &str) -> Vec<u8> {
    let mut shell = Command::new("sh");
    let done = shell.args(["-ec", script]).current_dir(directory).output();
    let done = done.unwrap();
    assert!(done.status.success(), "{script}: {done:?}");
    done.stdout
}

fn sample() -> tempfile::TempDir {
    let source = tempfile::tempdir().unwrap();
    let script = "mkdir -p a/b 'ü x' a/$(printf %090d 1); seq 900 > a/b/rows; ln a/b/rows same
        ln -s /etc/passwd out; mkfifo pipe; printf 'x\\r\\n' > 'ü x/back\\slash'; chmod 2750 a
        [ $(id -u) != 0 ] || chown -hR 999:70 .; find . -exec touch -hd @1000000 {} +";
    made(source.path(), script);
    source
}

#[test]
fn every_format_and_order_of_tar_gives_the_same_files() {
    let source = sample();
    for script in [
        "tar -c --format=ustar .",
        "tar -c --format=gnu .",
        "tar -c --format=pax .",
        "tar -cz .",
        "tar -cz .; head -c 9000 /dev/zero",
        "tar -c . | split -b 3000 --filter=gzip",
        "tar -c --format=gnu --label=monday .",
        r#"python3 -c 'import sys, tarfile
with tarfile.open(fileobj=sys.stdout.buffer, mode="w|gz") as file: file.add(".")'"#,
        "tar -c -b 1 .",
        "tar -c . ./a/b/rows out",
        "find . -depth | tar -c --no-recursion -T -",
        "find . | sort -r | tar -c --no-recursion -T -",
        "tar -cP --transform 's,^\\.,/,S' .",
    ] {
        let root = tempfile::tempdir().unwrap();
        let copy = root.path().join("copy");
        let file = made(source.path(), script);
        assert_eq!(
            imported(&file, &copy, Limit::Reserve(0)),
            Ok(()),
            "{script}"
        );
        assert_eq!(listing(&copy), listing(source.path()), "{script}");
    }
}

#[test]
fn the_files_of_git_and_sparse_ones_keep_their_contents() {
    let source = tempfile::tempdir().unwrap();
    let name = format!("{0}/{0}/rows", "x".repeat(90));
    let script = format!(
        "mkdir -p $(dirname {name}); truncate -s 1M {name}; echo row >> {name}; git init -q .
        git add .; git -c user.name=a -c user.email=a@b commit -qm a"
    );
    made(source.path(), &script);
    let rows = fs::read(source.path().join(&name)).unwrap();
    for script in [
        "git archive HEAD",
        "git archive --format=tar.gz HEAD",
        "tar -cS --format=pax --sparse-version=0.0 x*",
        "tar -cS --format=pax --sparse-version=0.1 x*",
        "tar -cS --format=pax --sparse-version=1.0 x*",
    ] {
        let root = tempfile::tempdir().unwrap();
        let copy = root.path().join("copy");
        let result = imported(&made(source.path(), script), &copy, Limit::Reserve(0));
        assert_eq!(result, Ok(()), "{script}");
        assert_eq!(fs::read_dir(&copy).unwrap().count(), 1, "{script}");
        assert!(fs::read(copy.join(&name)).unwrap() == rows, "{script}");
    }
}

#[test]
fn a_slash_marks_a_directory() {
    let mut header = pack::header(b"old/", EntryType::Regular, 0);
    header.set_cksum();
    let file = [header.as_bytes(), &[0; BLOCK][..]].concat();
    let root = tempfile::tempdir().unwrap();
    imported(&file, &root.path().join("v"), Limit::Reserve(0)).unwrap();
    assert!(root.path().join("v/old").is_dir());
}

#[test]
fn missing_directories_get_the_owner_of_their_file() {
    let source = sample();
    let root = tempfile::tempdir().unwrap();
    let copy = root.path().join("copy");
    let file = made(source.path(), "chmod 4755 a/b/rows; tar -c a/b/rows");
    imported(&file, &copy, Limit::Size(1 << 20)).unwrap();
    let owner = source.path().metadata().unwrap().uid();
    for name in ["", "a/b", "a/b/rows"] {
        let found = copy.join(name).metadata().unwrap();
        assert_eq!((found.uid(), found.mode() & 0o7777), (owner, 0o755));
    }
}

#[test]
fn incomplete_and_foreign_files_are_refused() {
    let source = sample();
    let plain = made(source.path(), "tar -c -b 1 a");
    for at in (BLOCK..plain.len() - BLOCK).step_by(BLOCK / 2) {
        let why = refusal(&plain[..at]);
        assert!(why.contains("truncated"), "cut at {at}: {why}");
    }
    let mut compressed = made(source.path(), "tar -cz a");
    assert!(refusal(&compressed[..compressed.len() - 1]).contains("truncated"));
    let checksum = compressed.len() - 5;
    compressed[checksum] ^= 1;
    let sparse = "truncate -s 9M hole; tar -cS --format=gnu hole";
    for (file, expected) in [
        (compressed, "damaged"),
        (Vec::new(), "empty"),
        (b"PK\x03\x04".repeat(300), "not a tar archive"),
        (b"SELECT 1;".to_vec(), "not a tar archive"),
        (b"\xfd7zXZ\0".to_vec(), "compressed by xz"),
        ([&b"\xef\xbb\xbf"[..], &plain].concat(), "not a tar archive"),
        (plain.repeat(2), "data follows"),
        (packed(source.path()), "use `tepui volumes restore`"),
        (made(source.path(), sparse), "--format=pax"),
        (made(source.path(), "tar -cz hole"), "raise its size"),
    ] {
        let why = refusal(&file);
        assert!(why.contains(expected), "{expected}: {why}");
    }
    let full = imported(&plain, &source.path().join("v"), Limit::Reserve(u64::MAX));
    assert!(full.unwrap_err().contains("must stay free"));
}

#[test]
fn no_member_leads_out_of_the_volume() {
    use EntryType::{Char, Directory, Link, Regular, Symlink};
    let root = tempfile::tempdir().unwrap();
    let outside = root.path().join("outside");
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("secret"), "kept").unwrap();
    let before = listing(&outside);
    let cases = [
        (Regular, "../outside/new", ""),
        (Regular, "out/new", ""),
        (Directory, "out/", ""),
        (Symlink, ".", "../outside"),
        (Link, "new", "out/secret"),
        (Link, "new", "../outside/secret"),
        (Link, "new", "absent"),
        (Char, "device", ""),
    ];
    for (number, case) in cases.into_iter().enumerate() {
        let mut file = Vec::new();
        for (kind, name, link) in [(Symlink, "out", "../outside"), case] {
            let mut header = pack::header(name.as_bytes(), kind, 0);
            header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
            header.set_cksum();
            file.extend_from_slice(header.as_bytes());
        }
        file.extend([0; 2 * BLOCK]);
        let directory = root.path().join(number.to_string());
        let why = imported(&file, &directory, Limit::Size(1 << 20)).unwrap_err();
        assert!(why.starts_with(case.1), "{why}");
        assert_eq!(listing(&outside), before);
    }
}
