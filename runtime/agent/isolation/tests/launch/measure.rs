//! What a container costs. Run this test with `--nocapture`, in a release build, on a quiet host.

use crate::support::{Image, helper, is_root, separate, shell};
use std::fs;
use std::process::Stdio;
use std::time::Instant;
use tepui_isolation::launch::first_process;
use tepui_isolation::spec::{Capabilities, ContainerSpec, Seccomp};

const ROUNDS: usize = 40;

#[test]
fn costs() {
    if !is_root() {
        return;
    }
    let capabilities = Some(Capabilities::docker());
    let images: Vec<Image> = (0..ROUNDS).map(|_| Image::new()).collect();
    let mut images = images.iter();
    let script = "exec sleep 1000";
    let seccomp = Seccomp::docker_default(capabilities).unwrap();
    measure("a program on the host", || shell(script));
    measure("with namespaces of its own", || separate(script));
    measure("with an image, ids, capabilities and Seccomp", || {
        ContainerSpec {
            capabilities,
            seccomp: Some(seccomp.clone()),
            ..images.next().unwrap().run(script)
        }
    });
}

fn measure(what: &str, mut spec: impl FnMut() -> ContainerSpec) {
    let mut micros = Vec::new();
    let mut kilobytes = 0;
    for _ in 0..ROUNDS {
        let spec = spec();
        let start = Instant::now();
        let mut launch = helper().launch(&spec, None).unwrap();
        let mut supervisor = launch.command.stdout(Stdio::null()).spawn().unwrap();
        drop(launch.command);
        launch.report.wait().unwrap();
        micros.push(start.elapsed().as_micros());
        let init = first_process(supervisor.id()).unwrap();
        kilobytes = private_memory(supervisor.id());
        let name = fs::read_to_string(format!("/proc/{}/comm", init.pid)).unwrap();
        if name.starts_with("tepui-init") {
            kilobytes += private_memory(init.pid);
        }
        supervisor.kill().unwrap();
        supervisor.wait().unwrap();
    }
    micros.sort_unstable();
    let least = micros[0];
    let median = micros[ROUNDS / 2];
    println!("{what}: running after {median} us (at best {least}), {kilobytes} KiB stay in memory");
}

fn private_memory(pid: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap();
    let private = text
        .lines()
        .filter(|line| line.starts_with("Private_Dirty"));
    let kilobytes = private.filter_map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    kilobytes.sum()
}
