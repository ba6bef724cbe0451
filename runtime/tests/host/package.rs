//! Tests Tepui's packages, from installation to removal, on hosts with a real systemd.

use crate::support::needs::{again, available, is_root};
use crate::support::{binary, libmesos, until};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_needs::skip;
use tepui_testkit::network::Network;
use tepui_testkit::systemd::{Layout, SystemdHost};

const RUNTIME: &str = env!("CARGO_MANIFEST_DIR");

/// A script that prints the main process id and the executable of each running unit.
const UNITS: &str = "for pid in $(systemctl show -P MainPID 'tepui-*.service'); do
    [ $pid = 0 ] || echo $pid $(readlink /proc/$pid/exe); done";

fn release(out: &Path, flags: &str) -> Command {
    let mut command = release_of_binary(out, flags);
    command.arg("--library").arg(libmesos());
    command
}

fn release_of_binary(out: &Path, flags: &str) -> Command {
    let mut command = Command::new(format!("{RUNTIME}/deploy/release"));
    command.arg("--fast").args(flags.split(' '));
    command.arg("--binary").arg(binary()).arg("--out").arg(out);
    command
}

#[track_caller]
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Packages the test build as the versions 1 and 2, for whichever glibc this machine has.
fn two_versions(out: &Path) {
    for version in [1, 2] {
        run(&mut release(
            out,
            &format!("--only deb --glibc 9 --version {version}"),
        ));
    }
}

fn until_ok(host: &SystemdHost, lines: &str) -> String {
    let mut previous = None;
    until(lines, || {
        let output = host.shell(lines).output().unwrap();
        if !output.status.success() && previous.replace(output.clone()).as_ref() != Some(&output) {
            println!("{lines}: {output:?}");
        }
        output
            .status
            .success()
            .then(|| String::from_utf8(output.stdout).unwrap())
    })
}

/// Waits until `tepui check` passes and the task runs on both hosts. Returns the PID of the task's
/// process on each host.
fn until_running(hosts: &[SystemdHost; 2]) -> [String; 2] {
    // Ignore the `disk` condition, which depends on this machine: under load, a master's writes
    // take over 100 ms.
    until_ok(&hosts[0], "tepui check --ignore disk");
    hosts
        .each_ref()
        .map(|host| until_ok(host, "pgrep -xf 'sleep 4321'"))
}

/// Checks that only the agent runs as root, that the master's user cannot change the agent's flags,
/// and that no task runs as that user.
fn check_users(host: &SystemdHost) {
    let users = host.run(&format!(
        "{UNITS} | cut -d ' ' -f 1 | xargs ps -o user= | sort"
    ));
    assert_eq!(users, "root\ntepui\ntepui\ntepui\n");
    let owners = host.run("cd /var/lib/tepui/node; stat -c %U:%a . node.toml security/host.key");
    assert_eq!(owners, "root:711\nroot:640\ntepui:600\n");
    let task = "tepui execute --resources 'cpus:0.1;mem:64' --command '! env | grep NOTIFY' --user";
    host.run(&format!(
        "{task} nobody; {task} tepui 2>&1 | grep 'cannot run as tepui'"
    ));
}

/// Checks that tasks can use libmesos as soon as its package is installed, although the agent is
/// already running and, being in a secure cluster, hides files from tasks.
fn add_library(host: &SystemdHost, packages: &Path) {
    host.install(&packages.join("tepui-libmesos_1_amd64.deb"), "/srv/lib.deb");
    host.run(
        "task() { tepui execute --resources 'cpus:0.1;mem:64' --user nobody --command \"$1\"; }
        task 'test -z $MESOS_NATIVE_JAVA_LIBRARY'; dpkg -i /srv/lib.deb
        task 'grep -q ELF $MESOS_NATIVE_JAVA_LIBRARY'; dpkg --purge tepui-libmesos
        test ! -e /usr/lib/tepui",
    );
}

/// Checks that a typo in the settings stops the unit, and that `tepui join` restarts it once the
/// typo is fixed.
fn mistype(host: &SystemdHost) {
    let file = "/var/lib/tepui/node/node.toml";
    host.run(&format!(
        "echo 'atributes = 1' >>{file}; ! systemctl restart tepui-agent"
    ));
    until_ok(
        host,
        "journalctl -u tepui-agent | grep 'node.toml:[0-9]*: .* mean attributes'",
    );
    host.run(&format!(
        "systemctl is-failed tepui-agent; sed -i '$d' {file}; tepui join"
    ));
}

fn upgrade(host: &SystemdHost, units: usize) {
    let before = host.run(UNITS);
    // Only unpack the package, to simulate an interrupted upgrade.
    host.run("dpkg --unpack /srv/tepui_2_amd64.deb");
    assert_eq!(host.run(UNITS).matches("(deleted)").count(), units);
    host.run("dpkg -i /srv/*_2_*.deb");
    let after = host.run(UNITS);
    assert_eq!(
        after.matches(" /usr/bin/tepui\n").count(),
        units,
        "{before}{after}"
    );
    let log = "journalctl _PID=$(systemctl show -P MainPID tepui-agent)";
    until_ok(host, &format!("{log} | grep 're-registered .*, 1 task'"));
}

fn remove(host: &SystemdHost) {
    host.run("dpkg --remove tepui-mesos tepui; ! pgrep -u tepui");
    assert_eq!(host.run(UNITS), "");
    host.run("! pgrep -x haproxy && ! ip link show tepui-net");
    assert_eq!(host.run("nft list tables | grep tepui || true"), "");
    assert_eq!(host.run("find /etc/systemd /usr/bin -name 'tepui*'"), "");
    host.run("dpkg --purge tepui-mesos tepui; id tepui; test -s /var/lib/tepui/node/node.toml");
}

/// Checks that the task's limits are set in cgroup v2, and that neither the task nor its watchdog
/// runs in the cgroup of a systemd unit.
fn check_limits(host: &SystemdHost) {
    let limits = host.run(
        "systemctl daemon-reload; cd /sys/fs/cgroup; grep -q . tepui-keepers/cgroup.procs
        cd .$(sed -n 's,^0::\\(/mesos/.*\\)/leaf$,\\1,p' /proc/$(pgrep -xf 'sleep 4321')/cgroup)
        cat memory.max cpu.weight pids.max",
    );
    assert_eq!(limits, "67108864\n100\n4096\n");
}

fn live(packages: &Path, has_only_v2: bool) {
    let mut network = Network::new().unwrap();
    let [Some(first), Some(second)] = [0, 1].map(|index| {
        network.add().unwrap();
        let boot = || Ok(SystemdHost::boot(&format!("host{index}"), Layout::Unified));
        network.node(index).enter(boot).unwrap()
    }) else {
        return;
    };
    let mut hosts = [first, second];
    for host in &hosts {
        for name in [
            "tepui_1_amd64",
            "tepui_2_amd64",
            "tepui-mesos_1_all",
            "tepui-mesos_2_all",
        ] {
            host.install(
                &packages.join(format!("{name}.deb")),
                &format!("/srv/{name}.deb"),
            );
        }
        host.run("dpkg -i /srv/*_1_*.deb; dpkg -L tepui | grep man1/tepui-join.1.gz");
        host.run("bash -n /usr/share/bash-completion/completions/tepui");
        assert_eq!(host.run(UNITS), "");
    }
    // Offer little disk space and require no headroom, because the disk of the test machine may be
    // nearly full.
    let set = "--set 'agent.resources=cpus:1;mem:256;disk:256' --set agent.gc_disk_headroom=0";
    let services = "--network vxlan --subnet 10.96.0.0/16 --balancer";
    hosts[0].run(&format!("tepui init --ip 10.77.0.1 {services} {set}"));
    until_ok(&hosts[0], "ip link show tepui-net && pgrep -x haproxy");
    add_library(&hosts[0], packages);
    let token = hosts[0].run("tepui token create --join agent | grep -o 'tepui join .*'");
    hosts[1].write("/srv/token", token.split_whitespace().last().unwrap());
    hosts[1].run(&format!(
        "tepui join 10.77.0.1 --token_file /srv/token {set}"
    ));
    check_users(&hosts[0]);
    mistype(&hosts[1]);
    // Each host has capacity for one instance.
    let app = json!({"id": "/app", "cmd": "exec sleep 4321", "instances": 2, "cpus": 1, "mem": 64});
    hosts[0].write("/srv/app.json", &app.to_string());
    hosts[0].run("tepui run /srv/app.json --timeout 2m");
    let tasks = until_running(&hosts);

    upgrade(&hosts[0], 4);
    upgrade(&hosts[1], 1);
    assert_eq!(until_running(&hosts), tasks);
    if has_only_v2 {
        hosts.iter().for_each(check_limits);
    }

    for (index, host) in hosts.iter_mut().enumerate() {
        let reboot = || {
            host.reboot();
            Ok(())
        };
        network.node(index).enter(reboot).unwrap();
    }
    until_running(&hosts);

    hosts.iter().for_each(remove);
    hosts[0].run("dpkg -i /srv/tepui_2_amd64.deb; systemctl enable --now tepui.target");
    until_ok(&hosts[0], "tepui apps | grep /app");
}

#[test]
fn install_upgrade_reboot_and_remove() {
    if is_root() && available(&["dpkg-deb", "readelf", "ip"]) {
        let packages = tempfile::tempdir().unwrap();
        two_versions(packages.path());
        live(packages.path(), false);
    }
}

#[test]
#[ignore = "takes minutes under user-mode Linux"]
fn with_only_cgroup_v2() {
    if let Some(packages) = std::env::var_os("TEPUI_TEST_PACKAGES") {
        return live(&PathBuf::from(packages), true);
    }
    if is_root() && available(&["dpkg-deb", "readelf", "ip", "linux.uml", "busybox"]) {
        let packages = tempfile::tempdir().unwrap();
        two_versions(packages.path());
        let variable = format!("TEPUI_TEST_PACKAGES={}", packages.path().display());
        let uml = format!("{RUNTIME}/testkit/src/systemd/uml.sh");
        let outer = [
            "sh",
            "-c",
            "exec env \"$@\" --ignored",
            "sh",
            &variable,
            &uml,
        ];
        assert!(!again(module_path!(), "with_only_cgroup_v2", &outer));
    }
}

#[test]
fn the_release_needs_only_glibc_2_34() {
    if !available(&["dpkg-deb", "readelf", "rpmbuild", "jq", "xz"]) {
        return;
    }
    let out = tempfile::tempdir().unwrap();
    let refused = release(out.path(), "--only deb --glibc 2.17")
        .output()
        .unwrap();
    let why = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && why.contains("only 2.17"),
        "{why}"
    );
    // A binary built against glibc 2.39 or later requires that version, because Rust's standard
    // library uses newer functions if the linker finds them.
    if run(Command::new("getconf").arg("GNU_LIBC_VERSION")).as_str() >= "glibc 2.39" {
        return skip("needs a machine with a glibc before 2.39");
    }
    let flags = "--only rpm,archive,library --version 1";
    run(&mut release(out.path(), flags));
    let check = "sha256sum -c SHA256SUMS; tar tf *.gz tepui-1/usr/bin/tepui --occurrence
        tar xOf *.gz tepui-1/usr/share/doc/tepui/notices.xz | xz -d | grep -E '^== (ring|dejavu) '
        tar xOf *.gz tepui-1/usr/lib/tepui/libmesos.so | cmp - libmesos.so
        rpm --dbpath $PWD/db -qp --requires --provides --list tepui-libmesos-1-1.x86_64.rpm >lib
        test -z \"$(grep -E '^(libmesos|systemd|/bin/sh)' lib)\"; cat lib
        rpm --dbpath $PWD/db -qp --requires --list tepui-1-1.x86_64.rpm";
    let found = run(Command::new("sh").args(["-ec", check]).current_dir(&out));
    for part in [
        "tepui-mesos-1-1.noarch.rpm: OK",
        "libmesos.so: OK",
        "\n/usr/lib/tepui/libmesos.so\n",
        "/tepui-libmesos/notices.xz\n",
        "GLIBC_2.34",
        "/notices.xz\n",
        "dejavu-fonts-ttf",
        ": LICENSE-BoringSSL",
        "/tepui.target\n",
    ] {
        assert!(found.contains(part), "{found}");
    }
}

#[test]
fn the_library_may_be_left_out_and_may_need_only_glibc() {
    if !available(&["dpkg-deb", "readelf", "rpmbuild"]) {
        return;
    }
    let out = tempfile::tempdir().unwrap();
    let flags = "--only deb,rpm,library --glibc 9 --version 1";
    let mut wrong = release_of_binary(out.path(), flags);
    let refused = wrong.args(["--library", "/bin/bash"]).output().unwrap();
    let why = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && why.contains("also needs libtinfo"),
        "{why}"
    );
    let made = run(&mut release_of_binary(out.path(), flags));
    assert_eq!(made.lines().count(), 4, "{made}");
    assert!(!made.contains("libmesos"), "{made}");
}
