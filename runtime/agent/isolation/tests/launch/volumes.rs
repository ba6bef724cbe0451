//! Tests the volumes and file systems that are mounted in a container.

use crate::support::{IDS, Image, bind, is_root, output, run, separate};
use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_isolation::launch::unshifting_namespace;
use tepui_isolation::spec::{Bind, ContainerSpec, Mount, Persistent, Secret, Tmpfs, User};

fn with(mounts: Vec<Mount>, spec: ContainerSpec) -> ContainerSpec {
    ContainerSpec { mounts, ..spec }
}

#[test]
fn files_and_directories_of_the_host_are_shared() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    fs::write(&file, "from the host\n").unwrap();
    let read_only = Bind {
        read_only: true,
        ..bind(directory.path(), "/data/read only")
    };
    let owned = Bind {
        owned: true,
        ..bind(directory.path(), "/mnt/mesos/sandbox")
    };
    let mounts = vec![
        Mount::Bind(bind(&file, "/etc/some/file")),
        Mount::Bind(read_only),
        Mount::Bind(owned),
    ];
    let script = "cat /etc/some/file; cat '/data/read only/file'; \
                  touch '/data/read only/new' 2>/dev/null || echo protected; \
                  echo changed > /mnt/mesos/sandbox/file; touch /mnt/mesos/sandbox/new";
    let image = Image::new();
    let spec = ContainerSpec {
        user: User::OfImage(String::from("web")),
        ..image.run(script)
    };
    let found = output(&with(mounts, spec));
    assert_eq!(found, "from the host\nfrom the host\nprotected\n");
    assert_eq!(fs::read_to_string(&file).unwrap(), "changed\n");
    assert_eq!(
        fs::metadata(directory.path().join("new")).unwrap().uid(),
        IDS.first + 33
    );
}

#[test]
fn a_read_only_volume_includes_the_mounts_below_it() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let inner = directory.path().join("a b");
    fs::create_dir(&inner).unwrap();
    let mount = |arguments: &[&str]| {
        let done = Command::new(arguments[0])
            .args(&arguments[1..])
            .arg(&inner)
            .status();
        assert!(done.unwrap().success());
    };
    mount(&["mount", "-t", "tmpfs", "none"]);
    fs::write(inner.join("file"), "inner\n").unwrap();
    let volume = Bind {
        read_only: true,
        recursive: true,
        ..bind(directory.path(), "/data")
    };
    let script = "cat '/data/a b/file'; touch '/data/a b/new' 2>/dev/null || echo protected";
    let image = Image::new();
    let found = run(&with(vec![Mount::Bind(volume)], image.run(script)));
    mount(&["umount"]);
    assert_eq!(found.stdout, "inner\nprotected\n", "{found:?}");
}

#[test]
fn links_do_not_lead_to_other_files_of_the_host() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let sandbox = directory.path().join("sandbox");
    fs::create_dir(&sandbox).unwrap();
    fs::write(directory.path().join("secret"), "").unwrap();
    symlink("../secret", sandbox.join("data")).unwrap();
    let volume = Bind {
        within: Some(sandbox),
        ..bind(Path::new("data"), "/data")
    };
    let image = Image::new();
    let error = run(&with(vec![Mount::Bind(volume)], image.run("true")))
        .error
        .unwrap();
    assert!(error.contains("cannot open data: No such file"), "{error}");
    // A symlink in the image is resolved inside the container.
    let layer = tempfile::tempdir().unwrap();
    symlink(directory.path(), layer.path().join("link")).unwrap();
    let mut image = Image::new();
    image.layers.push(layer.path().to_owned());
    let volume = Mount::Bind(bind(Path::new("/etc"), "/link/inner"));
    let script = format!("ls {}", directory.path().display());
    assert_eq!(output(&with(vec![volume], image.run(&script))), "inner\n");
}

#[test]
fn secrets_are_only_in_memory() {
    if !is_root() {
        return;
    }
    let secret = Secret {
        target: "/run/secrets/key".into(),
        contents: b"s3cret\n".to_vec(),
        ..Secret::default()
    };
    let script = "stat -c '%a %u' /run/secrets/key; stat -fc %T /run/secrets/key; \
                  cat /run/secrets/key";
    let image = Image::new();
    let spec = ContainerSpec {
        user: User::OfImage(String::from("web")),
        ..image.run(script)
    };
    let spec = with(vec![Mount::Secret(secret.clone())], spec);
    assert_eq!(output(&spec), "400 33\ntmpfs\ns3cret\n");
    assert_eq!(
        fs::read(image.upper().join("run/secrets/key")).unwrap(),
        b""
    );
    assert!(!format!("{spec:?}").contains("s3cret"));
    // On the host's root file system, the mount point must exist.
    let point = tempfile::NamedTempFile::new().unwrap();
    let here = Secret {
        target: point.path().to_owned(),
        ..secret
    };
    let script = format!("cat {}; ls /.. | grep -c secret", point.path().display());
    let found = run(&with(vec![Mount::Secret(here)], separate(&script)));
    assert_eq!(found.stdout, "s3cret\n0\n");
    let missing = bind(Path::new("/etc"), "/no/such/folder");
    let error = run(&with(vec![Mount::Bind(missing)], separate("true")))
        .error
        .unwrap();
    assert!(error.contains("/no/such/folder"), "{error}");
}

#[test]
fn a_secret_has_the_owner_and_the_mode_that_it_names() {
    if !is_root() {
        return;
    }
    let image = Image::new();
    let spec = |owner: &str| {
        let secret = Secret {
            target: "/key".into(),
            contents: Vec::new(),
            owner: Some(owner.into()),
            mode: Some(0o640),
        };
        with(
            vec![Mount::Secret(secret)],
            image.run("stat -c '%a %u %g' /key"),
        )
    };
    assert_eq!(output(&spec("web:7")), "640 33 7\n");
    let error = run(&spec("nobody-here")).error.unwrap();
    assert!(error.contains("no user 'nobody-here'"), "{error}");
}

#[test]
fn directories_in_memory_have_a_size() {
    if !is_root() {
        return;
    }
    let directory = Tmpfs {
        target: "/cache".into(),
        bytes: 64 << 10,
        mode: 0o1777,
        ..Tmpfs::default()
    };
    let script = "stat -c %a /cache; stat -fc '%b %S' /cache /dev/shm";
    let image = Image::new();
    let spec = ContainerSpec {
        shm_bytes: Some(1 << 20),
        ..image.run(script)
    };
    assert_eq!(
        output(&with(vec![Mount::Tmpfs(directory)], spec)),
        "1777\n16 4096\n256 4096\n"
    );
    let private = ContainerSpec {
        shm_bytes: Some(1 << 20),
        ..separate("ls /dev/shm; stat -fc %b /dev/shm")
    };
    assert_eq!(output(&private), "256\n");
}

#[test]
fn shared_memory_does_not_outlive_its_container() {
    if !is_root() {
        return;
    }
    let name = format!("/dev/shm/tepui-test-{}", std::process::id());
    let script = format!("echo data > {name}; cat {name}");
    assert_eq!(output(&separate(&script)), "data\n");
    assert!(!Path::new(&name).exists());
}

#[test]
fn mount_points_are_not_created_in_volumes() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let shared = || Mount::Bind(bind(directory.path(), "/data"));
    let inner = || Mount::Bind(bind(Path::new("/etc"), "/data/new/inner"));
    let image = Image::new();
    let error = run(&with(vec![shared(), inner()], image.run("true")));
    let error = error.error.unwrap();
    assert!(
        error.starts_with("cannot mount /data/new/inner: "),
        "{error}"
    );
    assert!(error.contains("would be in a volume"), "{error}");
    let mut spec = with(vec![shared()], image.run("true"));
    spec.program.working_dir = Some("/data/new".into());
    assert!(
        run(&spec)
            .error
            .unwrap()
            .contains("cannot create /data/new")
    );
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    // An owned volume, such as a sandbox, belongs to the container, so mount points may be created
    // in it.
    let sandbox = Bind {
        owned: true,
        ..bind(directory.path(), "/data")
    };
    let spec = with(vec![Mount::Bind(sandbox), inner()], image.run("ls /data"));
    assert_eq!(output(&spec), "new\n");
}

#[test]
fn a_volume_is_given_to_its_user_once() {
    if !is_root() {
        return;
    }
    const DEPTH: usize = 400;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    fs::write(&file, "").unwrap();
    let deep: PathBuf = std::iter::repeat_n("d", DEPTH).collect();
    fs::create_dir_all(directory.path().join(deep)).unwrap();
    let run = || {
        let volume = Bind {
            owned: true,
            ..bind(directory.path(), "/data")
        };
        let image = Image::new();
        output(&with(
            vec![Mount::Bind(volume)],
            image.run("stat -c %u /data /data/file"),
        ))
    };
    assert_eq!(run(), "0\n0\n");
    // Simulate another container that changes the file's owner. The next start must not change it
    // back.
    chown(&file, Some(IDS.first + 7), None).unwrap();
    assert_eq!(run(), "0\n7\n");
}

#[test]
fn a_named_volume_has_the_same_owners_in_all_containers() {
    if !is_root() {
        return;
    }
    let volume = tempfile::tempdir().unwrap();
    chown(volume.path(), Some(IDS.first), Some(IDS.first)).unwrap();
    fs::set_permissions(volume.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let in_image = |user: &str, script: &str| {
        let named = Bind {
            owned: true,
            persistent: Some(Persistent {
                is_named: true,
                is_empty: true,
                ..Persistent::default()
            }),
            ..bind(volume.path(), "/data")
        };
        let image = Image::new();
        let spec = ContainerSpec {
            user: User::OfImage(user.to_owned()),
            ..image.run(script)
        };
        output(&with(vec![Mount::Bind(named)], spec))
    };
    in_image("web", "touch /data/of-image");

    let namespace = unshifting_namespace(IDS).unwrap();
    let path = format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd());
    let unshifted = |target, read_only| {
        Mount::Bind(Bind {
            unshifted_by: Some(path.clone().into()),
            read_only,
            ..bind(volume.path(), target)
        })
    };
    let script = "stat -c %u:%g /mnt/of-image; touch /mnt/of-host; \
                  touch /srv/new 2>/dev/null || echo protected; \
                  grep -cE ' /(mnt|srv) .*nosuid' /proc/self/mountinfo";
    let mounts = vec![unshifted("/mnt", false), unshifted("/srv", true)];
    let found = output(&with(mounts, separate(script)));
    assert_eq!(found, "33:34\nprotected\n2\n");
    let found = in_image("77", "stat -c %u /data /data/of-image /data/of-host");
    assert_eq!(found, "33\n33\n0\n");
}
