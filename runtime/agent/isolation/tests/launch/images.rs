//! Tests containers that have their own root file system.

use crate::support::{IDS, Image, is_root, output, run, separate, start};
use nix::libc;
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use tepui_isolation::launch::first_process;
use tepui_isolation::spec::{ContainerSpec, Root, User};

#[test]
fn an_image_is_all_that_its_container_sees() {
    if !is_root() {
        return;
    }
    let image = Image::new();
    let script = "ls /..; ls -d /tmp/..; pwd; cat /proc/self/mountinfo";
    let found = output(&image.run(script));
    let mut lines = found.lines();
    let top: Vec<&str> = lines.by_ref().take(9).collect();
    let expected = [
        "bin", "dev", "etc", "lib", "lib64", "proc", "root", "sys", "tmp",
    ];
    assert_eq!(top, expected);
    assert_eq!(lines.by_ref().take(2).collect::<Vec<_>>(), ["/tmp/..", "/"]);
    // No host file system is mounted, except for the host's /dev/null, which masks sensitive files.
    let sources: BTreeSet<&str> = lines
        .filter(|line| !line.contains(" /null "))
        .map(|line| line.split(" - ").nth(1).unwrap().split(' ').next().unwrap())
        .collect();
    let expected = ["devpts", "overlay", "proc", "sysfs", "tmpfs"];
    assert_eq!(sources, BTreeSet::from(expected));
}

#[test]
fn root_of_an_image_is_an_ordinary_user_of_the_host() {
    if !is_root() {
        return;
    }
    let image = Image::new();
    let script = "id -u; stat -c %u /etc/passwd /dev/null; touch /new; chown 33:34 /new; \
                  echo changed > /etc/passwd; cat /etc/passwd; chown 70000 /new 2>&1";
    let outcome = run(&image.run(script));
    let found: Vec<&str> = outcome.stdout.lines().collect();
    assert_eq!(found[..4], ["0", "0", "0", "changed"], "{outcome:?}");
    assert!(found[4].contains("Invalid argument"), "{outcome:?}");
    let owner = |name: &str| {
        let file = fs::metadata(image.upper().join(name)).unwrap();
        (file.uid(), file.gid())
    };
    assert_eq!(owner("new"), (IDS.first + 33, IDS.first + 34));
    assert_eq!(owner("etc/passwd"), (IDS.first, IDS.first));
    let layer = fs::read_to_string(image.layers[0].join("etc/passwd")).unwrap();
    assert!(layer.starts_with("root:"), "the layer has changed");
}

/// The kernel applies limits, such as the number of inotify instances, to the user who owns a user
/// namespace. Containers with the same owner would therefore share these limits.
#[test]
fn the_user_namespaces_of_containers_have_different_owners() {
    if !is_root() {
        return;
    }
    let image = Image::new();
    let owner = || {
        let mut container = start(&image.run("echo up; exec sleep 1000"), None);
        assert_eq!(container.line(), "up");
        let init = first_process(container.supervisor.id()).unwrap();
        let program = first_process(init.pid).unwrap();
        let namespace = fs::File::open(format!("/proc/{}/ns/user", program.pid)).unwrap();
        let owner = owner_of(&namespace);
        container.signal(Signal::TERM);
        container.finish();
        owner
    };
    let owners = [owner(), owner()];
    assert!(owners[0] != owners[1], "{owners:?}");
    assert!(
        owners.iter().all(|id| *id > IDS.first + IDS.count),
        "{owners:?}"
    );
}

fn owner_of(namespace: &fs::File) -> u32 {
    const NS_GET_OWNER_UID: u64 = 0xb704;
    let mut owner = 0_u32;
    // SAFETY: the kernel writes one id to the given address.
    #[allow(unsafe_code)]
    let result = unsafe { libc::ioctl(namespace.as_raw_fd(), NS_GET_OWNER_UID, &raw mut owner) };
    assert_eq!(result, 0, "{}", std::io::Error::last_os_error());
    owner
}

#[test]
fn the_kernels_files_are_protected() {
    if !is_root() {
        return;
    }
    let script = "for file in /proc/sys/kernel/panic /proc/sysrq-trigger \
                  /sys/kernel/uevent_seqnum; \
                  do (echo 1 > $file) 2>/dev/null && echo wrote $file; done; \
                  cat /proc/keys /proc/timer_list /proc/interrupts; ls /sys/firmware /proc/acpi; \
                  echo x > /dev/null; echo x > /dev/full 2>/dev/null || echo full; \
                  ls /dev; stat -fc %T /dev/shm";
    let devices = "fd full null ptmx pts random shm stderr stdin stdout tty urandom zero";
    // Test both with and without an id map. Without one, root in the container is also root on the
    // host.
    for id_map in [Some(IDS), None] {
        let image = Image::new();
        let spec = ContainerSpec {
            id_map,
            ..image.run(script)
        };
        let found = run(&spec).stdout;
        let found: Vec<&str> = found.lines().filter(|line| !line.ends_with(':')).collect();
        let found = found.join(" ");
        assert_eq!(found.trim(), format!("full {devices} tmpfs"));
    }
}

#[test]
fn links_in_an_image_do_not_lead_out() {
    if !is_root() {
        return;
    }
    // An image whose `/proc` is a symlink must be rejected. Otherwise the container would look for
    // its process files in another directory.
    let layer = tempfile::tempdir().unwrap();
    fs::set_permissions(layer.path(), fs::Permissions::from_mode(0o755)).unwrap();
    symlink("/tmp", layer.path().join("proc")).unwrap();
    let mut image = Image::new();
    image.layers.push(layer.path().to_owned());
    let error = run(&image.run("true")).error.unwrap();
    assert!(error.contains("cannot mount /proc"), "{error}");
}

#[test]
fn any_number_of_layers_is_stacked_in_order() {
    const COUNT: usize = 300;
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let mut image = Image::new();
    for number in 0..COUNT {
        let layer = directory
            .path()
            .join(format!("{}{number}", "long-name-".repeat(12)));
        fs::create_dir(&layer).unwrap();
        fs::write(layer.join("newest"), number.to_string()).unwrap();
        fs::write(layer.join(format!("file-{number}")), "").unwrap();
        image.layers.push(layer);
    }
    let found = output(&image.run("cat /newest; ls -d /file-* | wc -l"));
    assert_eq!(found, format!("{}{COUNT}\n", COUNT - 1));
}

#[test]
fn a_root_file_system_can_be_read_only_or_a_directory() {
    if !is_root() {
        return;
    }
    let image = Image::new();
    let mut spec = image.run("touch /new 2>/dev/null || echo read-only; touch /dev/shm/new; pwd");
    spec.program.working_dir = Some("/made/for/it".into());
    if let Some(Root::Overlay { read_only, .. }) = &mut spec.root {
        *read_only = true;
    }
    assert_eq!(output(&spec), "read-only\n/made/for/it\n");
    let spec = ContainerSpec {
        root: Some(Root::Directory {
            path: image.layers[0].clone(),
            read_only: true,
        }),
        id_map: None,
        ..separate("touch /new 2>/dev/null || echo read-only")
    };
    assert_eq!(output(&spec), "read-only\n");
}

#[test]
fn the_user_of_an_image_is_its_own() {
    if !is_root() {
        return;
    }
    let run = |user: &str| {
        let image = Image::new();
        let spec = ContainerSpec {
            user: User::OfImage(String::from(user)),
            ..image.run("id -u; id -g; id -G; echo $HOME")
        };
        output(&spec).lines().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(run("web"), "33 34 34 4 /www");
    assert_eq!(run("7:9"), "7 9 9 ");
    assert_eq!(run(""), "0 0 0 /root");
    let image = Image::new();
    let unknown = ContainerSpec {
        user: User::OfImage(String::from("who")),
        ..image.run("true")
    };
    let error = crate::support::run(&unknown).error.unwrap();
    assert_eq!(error, "the image has no user 'who'");
}

#[test]
fn an_image_with_the_hosts_ids_works_without_a_map() {
    if !is_root() {
        return;
    }
    let image = Image::new();
    let spec = ContainerSpec {
        id_map: None,
        ..image.run("touch /new; cat /proc/self/uid_map")
    };
    let map = output(&spec);
    assert_eq!(
        map.split_whitespace().collect::<Vec<_>>(),
        ["0", "0", "4294967295"]
    );
    assert_eq!(fs::metadata(image.upper().join("new")).unwrap().uid(), 0);
    // The upper layer can be used again.
    chown(image.upper(), Some(0), Some(0)).unwrap();
}
