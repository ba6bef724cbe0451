//! Runs the real restic. `TEPUI_TEST_RESTIC` names another version. The tests of S3 and SFTP run on
//! demand, and need `weed` of SeaweedFS, and OpenSSH.

use std::fs;
use std::io;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tepui_restic::{Access, Cause, Credentials, Error, Place, Restic, Source};

struct Bed {
    directory: tempfile::TempDir,
    scratch: PathBuf,
    program: String,
    access: Access,
}

/// A process that ends with the test.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < Duration::from_secs(180), "{what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().port()
}

fn cause<T: std::fmt::Debug>(result: Result<T, Error>) -> Cause {
    let error = result.unwrap_err();
    println!("{error}");
    error.cause
}

impl Bed {
    fn new() -> Option<Bed> {
        let program = std::env::var("TEPUI_TEST_RESTIC").unwrap_or("restic".into());
        if Command::new(&program).arg("version").output().is_err() {
            tepui_needs::skip("needs the program restic: .ci/tools installs it");
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir_all(directory.path().join("files/a[1]")).unwrap();
        let rows = (0..400_000_u64).map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_string());
        fs::write(
            directory.path().join("files/a[1]/rows"),
            String::from_iter(rows),
        )
        .unwrap();
        let url = directory.path().join("place").display().to_string();
        Some(Bed {
            scratch: directory.path().join("scratch"),
            access: Access {
                place: Place::new(&url, Credentials::default()).unwrap(),
                repository: "apps/db".into(),
                password: "the password".into(),
            },
            program,
            directory,
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn restic(&self) -> Restic<'_> {
        Restic {
            program: &self.program,
            ..Restic::new(&self.access, &self.scratch)
        }
    }

    fn back_up_with(&self, restic: &Restic<'_>) -> Result<(String, u64), Error> {
        restic.back_up(&Source {
            directory: &self.path("files"),
            paths: &[Path::new("a[1]")],
            series: "db.1",
            tags: &[("id", "x".into()), ("serial", "7".into())],
        })
    }

    /// Uses each command once, and returns the id of a snapshot.
    fn round_trip(&self) -> String {
        let restic = self.restic();
        assert_eq!(cause(self.back_up_with(&restic)), Cause::NoRepository);
        restic.init().unwrap();
        let (id, bytes) = self.back_up_with(&restic).unwrap();
        let rows = fs::read(self.path("files/a[1]/rows")).unwrap();
        assert_eq!(bytes, rows.len() as u64);
        let listed = restic.snapshots().unwrap();
        assert!(listed[0].id.starts_with(&id) && listed[0].tag("serial") == Some(7));
        fs::create_dir(self.path("restored")).unwrap();
        restic
            .restore(&id, Some("a[1]"), &self.path("restored"))
            .unwrap();
        assert_eq!(fs::read(self.path("restored/a[1]/rows")).unwrap(), rows);
        assert!(restic.verify(&id).unwrap() > bytes);
        id
    }

    fn largest_pack(&self) -> PathBuf {
        let directories = fs::read_dir(self.path("place/apps/db/data")).unwrap();
        let files = directories.flat_map(|one| fs::read_dir(one.unwrap().path()).unwrap());
        let paths = files.map(|file| file.unwrap().path());
        paths
            .max_by_key(|path| path.metadata().unwrap().len())
            .unwrap()
    }
}

#[test]
fn each_kind_of_damage_is_told_from_a_wrong_key() {
    let Some(mut bed) = Bed::new() else { return };
    let id = bed.round_trip();
    let pack = bed.largest_pack();
    let mut bytes = fs::read(&pack).unwrap();
    bytes[5000] ^= 1;
    for damaged in [None, Some(&bytes[..1000]), Some(&bytes[..])] {
        let _ = fs::remove_file(&pack);
        if let Some(damaged) = damaged {
            fs::write(&pack, damaged).unwrap();
        }
        assert_eq!(cause(bed.restic().verify(&id)), Cause::Damaged);
    }
    bed.restic().forget(&[&id]).unwrap();
    bed.restic().prune().unwrap();
    assert!(!pack.exists());
    bed.access.password = "another password".into();
    assert_eq!(cause(bed.restic().snapshots()), Cause::WrongKey);
    bed.program = "restic-that-is-missing".into();
    assert_eq!(cause(bed.restic().snapshots()), Cause::NotInstalled);
}

#[test]
fn damage_that_restic_passes_over_is_found() {
    let Some(mut bed) = Bed::new() else { return };
    bed.access.repository = "apps/session-timeout".into();
    let id = bed.round_trip();
    let repository = bed.path("place/apps/session-timeout");
    let damage = |path: &Path| {
        let mut bytes = fs::read(path).unwrap();
        bytes[20] ^= 1;
        fs::remove_file(path).unwrap();
        fs::write(path, bytes).unwrap();
    };
    let files = |directory: PathBuf| {
        fs::read_dir(directory)
            .unwrap()
            .map(|one| one.unwrap().path())
    };
    // The small pack starts with the innermost directory.
    let packs = files(repository.join("data")).flat_map(files);
    damage(
        &packs
            .min_by_key(|path| path.metadata().unwrap().len())
            .unwrap(),
    );
    assert_eq!(cause(bed.restic().verify(&id)), Cause::Damaged);
    bed.restic().check_snapshots().unwrap();
    files(repository.join("snapshots")).for_each(|path| damage(&path));
    assert_eq!(cause(bed.restic().check_snapshots()), Cause::Damaged);
}

#[test]
fn the_lock_of_a_crash_is_removed_but_not_that_of_a_running_process() {
    let Some(bed) = Bed::new() else { return };
    let restic = bed.restic();
    restic.init().unwrap();
    let locks = || {
        fs::read_dir(bed.path("place/apps/db/locks"))
            .unwrap()
            .count()
    };
    let mut other = Command::new(&bed.program);
    other.args(["--no-cache", "-r", &bed.access.url(), "backup", "--stdin"]);
    other
        .env("RESTIC_PASSWORD", &bed.access.password)
        .stdin(Stdio::piped());
    let other = Server(other.stdout(Stdio::null()).spawn().unwrap());
    until("the other process has its lock", || locks() > 0);
    assert_eq!(cause(restic.prune()), Cause::Locked);
    drop(other);
    restic.prune().unwrap();

    fs::File::create(bed.path("files/a[1]/endless"))
        .unwrap()
        .set_len(1 << 40)
        .unwrap();
    let stopped = Restic {
        check: &|| match locks() {
            0 => Ok(()),
            _ => Err(io::Error::other("no longer wanted")),
        },
        ..restic
    };
    assert_eq!(
        bed.back_up_with(&stopped).unwrap_err().to_string(),
        "no longer wanted"
    );
    assert!(restic.snapshots().unwrap().is_empty());
}

#[test]
fn a_full_disk_of_this_host_is_told_from_a_full_place() {
    let Some(mut bed) = Bed::new() else { return };
    let program = std::mem::take(&mut bed.program);
    bed.program = bed.path("small-disk").display().to_string();
    let data = bed.path("place/apps/db/data").display().to_string();
    Restic {
        program: &program,
        ..bed.restic()
    }
    .init()
    .unwrap();
    let unshare = ["--user", "--map-root-user", "--mount"];
    let tried = Command::new("unshare").args(unshare).arg("true").output();
    if !tried.is_ok_and(|output| output.status.success()) {
        return tepui_needs::skip("needs user namespaces");
    }
    for (small, expected) in [("$TMPDIR", Cause::HostFull), (&data, Cause::Full)] {
        let mount = format!("mount -t tmpfs -o size=64k none \"{small}\"; exec \"$0\" \"$@\"");
        let flags = unshare.join(" ");
        let script = format!("#!/bin/sh\nexec unshare {flags} sh -ec '{mount}' {program} \"$@\"\n");
        // A child of another test could still hold a file that this process has written.
        let mut install = Command::new("sh");
        install.args([
            "-c",
            "printf %s \"$1\" >\"$0\"; chmod +x \"$0\"",
            &bed.program,
            &script,
        ]);
        assert!(install.status().unwrap().success());
        assert_eq!(cause(bed.back_up_with(&bed.restic())), expected);
    }
}

#[test]
#[ignore = "needs SeaweedFS"]
fn s3_reports_wrong_credentials_and_a_server_that_is_down() {
    let mut bed = Bed::new().unwrap();
    let keys = r#"{"accessKey":"the-key-id","secretKey":"the-secret"}"#;
    let users =
        format!(r#"{{"identities":[{{"name":"a","credentials":[{keys}],"actions":["Admin"]}}]}}"#);
    fs::write(bed.path("users.json"), users).unwrap();
    fs::create_dir(bed.path("weed")).unwrap();
    let port = free_port();
    let mut weed = Command::new("weed");
    weed.args([
        "server",
        "-dir=weed",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
        "-s3",
    ]);
    weed.args([
        "-s3.config=users.json",
        "-s3.port.iceberg=0",
        "-master.telemetry=false",
    ]);
    weed.args([
        "-master.volumeSizeLimitMB=64",
        "-volume.max=50",
        &format!("-s3.port={port}"),
    ]);
    weed.arg(format!("-s3.port.grpc={}", free_port()));
    for part in ["master", "volume", "filer"] {
        weed.args(["port", "port.grpc"].map(|flag| format!("-{part}.{flag}={}", free_port())));
    }
    let weed = Server(
        weed.current_dir(bed.path(""))
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    until("S3 listens", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    let credentials = Credentials {
        access_key_id: Some("the-key-id".into()),
        secret_access_key: Some("the-secret".into()),
        ..Credentials::default()
    };
    let url = format!("s3:http://127.0.0.1:{port}/bucket/path");
    bed.access.place = Place::new(&url, credentials).unwrap();
    let id = bed.round_trip();
    bed.access.place.credentials.secret_access_key = Some("has-expired".into());
    assert_eq!(cause(bed.restic().verify(&id)), Cause::Credentials);
    drop(weed);
    assert_eq!(cause(bed.restic().verify(&id)), Cause::Unreachable);
}

#[test]
#[ignore = "needs OpenSSH"]
fn sftp_checks_the_host_key_and_reports_a_wrong_key() {
    let mut bed = Bed::new().unwrap();
    let read = |bed: &Bed, name: &str| fs::read_to_string(bed.path(name)).unwrap();
    for name in ["host", "user"] {
        let mut generate = Command::new("ssh-keygen");
        generate
            .args(["-q", "-t", "ed25519", "-N", "", "-f"])
            .arg(bed.path(name));
        assert!(generate.status().unwrap().success());
    }
    let port = free_port();
    let at = bed.path("").display().to_string();
    let settings = format!(
        "ListenAddress 127.0.0.1:{port}\nHostKey {at}host\nAuthorizedKeysFile {at}user.pub\n\
         StrictModes no\nPidFile none\nSubsystem sftp internal-sftp\nPasswordAuthentication no\n"
    );
    fs::write(bed.path("sshd_config"), settings).unwrap();
    let mut sshd = Command::new("/usr/sbin/sshd");
    let _sshd = Server(
        sshd.args(["-D", "-f"])
            .arg(bed.path("sshd_config"))
            .spawn()
            .unwrap(),
    );
    until("SSH listens", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    let known = |bed: &Bed, name| Some(format!("[127.0.0.1]:{port} {}", read(bed, name)));
    let credentials = Credentials {
        ssh_key: Some(read(&bed, "user").trim().replace('\n', "\r\n")),
        known_hosts: known(&bed, "host.pub"),
        ..Credentials::default()
    };
    let user = Command::new("id").arg("-un").output().unwrap().stdout;
    let user = String::from_utf8(user).unwrap();
    let url = format!("sftp://{}@127.0.0.1:{port}/{at}place", user.trim());
    bed.access.place = Place::new(&url, credentials).unwrap();
    bed.round_trip();
    bed.access.place.credentials.ssh_key = Some(read(&bed, "host"));
    assert_eq!(cause(bed.restic().snapshots()), Cause::Credentials);
    bed.access.place.credentials.known_hosts = known(&bed, "user.pub");
    assert_eq!(cause(bed.restic().snapshots()), Cause::Untrusted);
}
