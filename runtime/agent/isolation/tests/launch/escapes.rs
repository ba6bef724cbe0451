//! Checks that tasks cannot escape to the host.

use crate::support::{IDS, Image, bind, is_root, output, run, separate, shell, start, until};
use rustix::fs::{CWD, FileType, Mode, OFlags, makedev, mknodat, open};
use rustix::process::Signal;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_isolation::launch::{Helper, first_process};
use tepui_isolation::spec::{Bind, ContainerSpec, Mount};

#[test]
fn helper_processes_load_nothing_that_a_task_mounts() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("ld.so.preload"), "/of/the/task.so\n").unwrap();
    let found = run(&ContainerSpec {
        mounts: vec![Mount::Bind(bind(directory.path(), "/etc"))],
        ..separate("true")
    });
    // The loader complains about the missing library only once, for the program itself. So no
    // helper process has tried to load it.
    let count = found.stderr.matches("/of/the/task.so").count();
    assert_eq!(count, 1, "{found:?}");
}

#[test]
fn programs_that_enter_a_container_are_loaded_on_the_host() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("ld.so.preload"), "/of/the/task.so\n").unwrap();
    let spec = ContainerSpec {
        mounts: vec![Mount::Bind(bind(directory.path(), "/etc"))],
        ..separate("echo up; exec sleep 1000")
    };
    let mut container = start(&spec, None);
    assert_eq!(container.line(), "up");
    let joined = ContainerSpec {
        join: first_process(container.supervisor.id()),
        ..shell("true")
    };
    let found = run(&joined);
    // The loader complains about the missing library only once, for the program itself. So no
    // helper process has tried to load it.
    assert_eq!(
        found.stderr.matches("/of/the/task.so").count(),
        1,
        "{found:?}"
    );
    container.signal(Signal::TERM);
    container.finish();
}

#[test]
fn the_init_keeps_no_directory_open() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let volume = Bind {
        owned: true,
        ..bind(directory.path(), "/data")
    };
    let image = Image::new();
    let spec = ContainerSpec {
        mounts: vec![Mount::Bind(volume)],
        ..image.run("echo up; exec sleep 1000")
    };
    let mut container = start(&spec, None);
    assert_eq!(container.line(), "up");
    let init = first_process(container.supervisor.id()).unwrap().pid;
    for pid in [container.supervisor.id(), init] {
        until("a directory is open", || {
            let files = fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten();
            let mut kinds = files.map(|file| fs::metadata(file.path()));
            !kinds.any(|kind| kind.is_ok_and(|kind| kind.is_dir()))
        });
    }
    container.signal(Signal::TERM);
    container.finish();
}

#[test]
fn a_working_directory_is_in_the_container() {
    if !is_root() {
        return;
    }
    let layer = tempfile::tempdir().unwrap();
    symlink("/proc/self/cwd", layer.path().join("link")).unwrap();
    let image = |directory: &str| {
        let mut image = Image::new();
        image.layers.push(layer.path().to_owned());
        let mut spec = image.run("readlink /proc/self/cwd; ls; exit 3");
        spec.program.working_dir = Some(PathBuf::from(directory));
        (image, spec)
    };
    let (_image, spec) = image("../../../../../../../..");
    let found = run(&spec);
    assert!(found.stdout.starts_with("/\nbin\ndev\n"), "{found:?}");
    let (_image, spec) = image("root/../new");
    assert_eq!(run(&spec).stdout, "/new\n");
    let (_image, spec) = image("/link");
    assert!(run(&spec).error.unwrap().contains("/link"));
    // A program that joins a running container must not escape through its working directory
    // either.
    let (_image, mut spec) = image("/");
    spec.program.arguments[2] = String::from("echo up; exec sleep 1000");
    let mut container = start(&spec, None);
    assert_eq!(container.line(), "up");
    let mut joined = ContainerSpec {
        join: first_process(container.supervisor.id()),
        id_map: Some(IDS),
        ..shell("readlink /proc/self/cwd")
    };
    joined.program.working_dir = Some(PathBuf::from("../../tmp"));
    assert_eq!(output(&joined), "/tmp\n");
    joined.program.working_dir = Some(PathBuf::from("/link"));
    assert!(run(&joined).error.unwrap().contains("cannot enter /link"));
    container.signal(Signal::TERM);
    container.finish();
}

#[test]
fn an_open_directory_of_the_agent_does_not_reach_programs() {
    // Open the directory without `CLOEXEC`, so that child processes inherit it.
    let directory = open("/", OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty()).unwrap();
    let script = "ls /proc/self/fd; [ -e /proc/$$/fd/2 ] && echo up; exec sleep 1000";
    let image = Image::new();
    let mut specs = vec![shell(script)];
    if is_root() {
        specs.extend([separate(script), image.run(script)]);
    }
    for spec in specs {
        let mut container = start(&spec, None);
        let mut lines = vec![container.line()];
        while lines.last().unwrap() != "up" {
            lines.push(container.line());
        }
        // The last descriptor belongs to the directory listing itself.
        assert_eq!(lines, ["0", "1", "2", "3", "up"]);
        if spec.join.is_none() && spec.root.is_some() {
            let joined = ContainerSpec {
                join: first_process(container.supervisor.id()),
                id_map: Some(IDS),
                ..shell("ls /proc/self/fd")
            };
            assert_eq!(output(&joined), "0\n1\n2\n3\n");
        }
        container.signal(Signal::TERM);
        container.finish();
    }
    drop(directory);
}

#[test]
fn nothing_takes_the_place_of_proc() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("self")).unwrap();
    let link = directory.path().join("link");
    symlink("/proc", &link).unwrap();
    let image = Image::new();
    for target in ["/proc", "/proc/self", link.to_str().unwrap()] {
        for spec in [separate("true"), image.run("true")] {
            if spec.root.is_some() && target.starts_with("/tmp") {
                continue;
            }
            let spec = ContainerSpec {
                mounts: vec![Mount::Bind(bind(directory.path(), target))],
                ..spec
            };
            let error = run(&spec).error.unwrap();
            assert!(error.contains("over files of /proc"), "{error}");
        }
    }
}

#[test]
fn a_volume_does_not_redirect_the_source_of_another() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    for name in ["shared/data", "task", "private", "point"] {
        fs::create_dir_all(path(name)).unwrap();
    }
    fs::write(path("shared/data/file"), "shared\n").unwrap();
    fs::write(path("private/file"), "private\n").unwrap();
    symlink(path("private"), path("task/data")).unwrap();
    let mount = |source: &str, target: &str| {
        Mount::Bind(bind(&path(source), path(target).to_str().unwrap()))
    };
    let spec = ContainerSpec {
        mounts: vec![mount("task", "shared"), mount("shared/data", "point")],
        ..separate(&format!("cat {}", path("point/file").display()))
    };
    assert_eq!(output(&spec), "shared\n");
}

#[test]
fn mounts_of_a_container_do_not_appear_on_the_host() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let source = directory.path().join("source");
    let point = directory.path().join("point");
    for path in [source.join("a"), source.join("b"), point.clone()] {
        fs::create_dir_all(path).unwrap();
    }
    let source = source.to_str().unwrap();
    let point = point.to_str().unwrap();
    let mount = |arguments: &[&str]| {
        let done = Command::new(arguments[0]).args(&arguments[1..]).status();
        assert!(done.unwrap().success());
    };
    mount(&["mount", "--bind", source, source]);
    mount(&["mount", "--make-shared", source]);
    let script = format!("mount -t tmpfs own {source}/a && mount -t tmpfs own {point}/b");
    let spec = ContainerSpec {
        mounts: vec![Mount::Bind(bind(Path::new(source), point))],
        ..separate(&script)
    };
    let found = run(&spec);
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let count = mounts.matches(source).count();
    mount(&["umount", "-R", source]);
    assert_eq!(found.code, 0, "{found:?}");
    // The directory was bind-mounted onto itself, so its one line in the mount table contains the
    // path twice.
    assert_eq!(count, 2, "{mounts}");
}

#[test]
fn devices_in_an_image_are_ignored() {
    if !is_root() {
        return;
    }
    let layer = tempfile::tempdir().unwrap();
    let mode = Mode::from_raw_mode(0o666);
    let device = layer.path().join("zero");
    mknodat(CWD, &device, FileType::CharacterDevice, mode, makedev(1, 5)).unwrap();
    for id_map in [Some(IDS), None] {
        let mut image = Image::new();
        image.layers.push(layer.path().to_owned());
        let spec = ContainerSpec {
            id_map,
            ..image.run("[ -c /zero ] && echo there; (: < /zero) 2>/dev/null || echo refused")
        };
        assert_eq!(output(&spec), "there\nrefused\n");
    }
}

#[test]
fn the_helper_is_protected_wherever_its_file_is() {
    if !is_root() {
        return;
    }
    // The kernel does not accept a path with a colon as an overlay layer, which forces the fallback
    // to a sealed copy.
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a:b");
    fs::create_dir(&path).unwrap();
    let path = path.join("helper");
    fs::copy(env!("CARGO_BIN_EXE_tepui-container"), &path).unwrap();
    let helper = Helper::at(&path);
    let mut launch = helper.launch(&shell("exec sleep 1000"), None).unwrap();
    let mut supervisor = launch.command.spawn().unwrap();
    drop(launch.command);
    launch.report.wait().unwrap();
    let file = format!("/proc/{}/exe", supervisor.id());
    let file = open(file, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).unwrap();
    supervisor.kill().unwrap();
    supervisor.wait().unwrap();
    // Try the write only now that the helper has exited. The kernel refuses writes to any
    // executable while it is running.
    let again = format!("/proc/self/fd/{}", file.as_raw_fd());
    let written = OpenOptions::new()
        .write(true)
        .open(again)
        .and_then(|mut file| file.write_all(b"x"));
    assert!(written.is_err());
}
