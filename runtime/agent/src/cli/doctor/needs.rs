//! The host requirements of an agent. A test keeps the table in
//! `docs/reference/host-requirements.md` in sync.

use super::checks::{self, Survey};
use tepui_isolation::cgroup::{Blocker, Controller};
use tepui_isolation::launch::Part;

/// A requirement that the agent has of its host, with a function that checks it. The string fields
/// contain Markdown.
pub(super) struct Need {
    /// The name of the requirement. For a protection, this is its name in `--no_isolation`.
    pub name: &'static str,
    /// Whether only some tasks need this requirement.
    pub is_optional: bool,
    pub what: &'static str,
    pub lost: &'static str,
    pub fix: &'static str,
    /// Checks the requirement. The error describes what was found instead.
    pub check: fn(&Survey<'_>) -> Result<(), String>,
}

/// The requirement that applies only while the host is on the cluster network.
pub(super) const TUNNEL: &str = "tunnel";

/// The check of the running containers. It warns, because a port may be public on purpose.
pub(super) const MAPPED_PORTS: &str = "mapped_ports";

const FIX_FOR_CGROUPS: &str = "run the agent as root, or on cgroup v2 with `Delegate=yes`. In a \
    container, make `/sys/fs/cgroup` writable. Remove `cgroup_disable=` from the kernel's \
    arguments";

const FIX_FOR_NAMESPACES: &str = "run the agent as root; in a container, with `--privileged`";

pub(super) const NEEDS: [Need; 27] = [
    Need {
        name: "linux",
        is_optional: false,
        what: "Linux 5.14 or later",
        lost: "containers may fail to start",
        fix: "upgrade the kernel",
        check: |_| checks::kernel(),
    },
    Need {
        name: "root",
        is_optional: false,
        what: "an agent that runs as root",
        lost: "no images, volumes or networks. All tasks run as the agent's user",
        fix: "run the agent, and this check, as root",
        check: |survey| survey.all_of(&[Part::Users]),
    },
    Need {
        name: "work_dir",
        is_optional: false,
        what: "`--work_dir` on a disk without `noexec`, accessible to all users",
        lost: "tasks cannot open or run their files. On an in-memory file system, a reboot \
                 deletes persistent volumes",
        fix: "choose another directory, remount the disk, or `chmod o+x` the parent directories",
        check: checks::work_dir,
    },
    Need {
        name: "memory",
        is_optional: false,
        what: "the cgroup controller `memory`",
        lost: "a task can use all of the host's memory, and its usage is not measured",
        fix: FIX_FOR_CGROUPS,
        check: |survey| survey.controller(Controller::Memory),
    },
    Need {
        name: "cpu",
        is_optional: false,
        what: "the cgroup controller `cpu`",
        lost: "under load, CPU time is not shared in proportion to the tasks' requests",
        fix: FIX_FOR_CGROUPS,
        check: |survey| survey.controller(Controller::Cpu),
    },
    Need {
        name: "processes",
        is_optional: false,
        what: "the cgroup controller `pids`",
        lost: "a task can start processes without limit",
        fix: FIX_FOR_CGROUPS,
        check: |survey| survey.controller(Controller::Pids),
    },
    Need {
        name: "devices",
        is_optional: false,
        what: "the cgroup controller `devices`, or BPF on cgroup v2",
        lost: "a task can open any device that its user can, including other tasks' GPUs",
        fix: "run the agent as root, with a writable `/sys/fs/cgroup`",
        check: |survey| survey.controller(Controller::Devices),
    },
    Need {
        name: "pid_namespace",
        is_optional: false,
        what: "PID and mount namespaces",
        lost: "tasks see all processes on the host, and cannot mount volumes",
        fix: FIX_FOR_NAMESPACES,
        check: |survey| survey.all_of(&[Part::Pids, Part::Mounts]),
    },
    Need {
        name: "private_files",
        is_optional: false,
        what: "PID and mount namespaces, or Landlock (Linux 5.19), to hide files in a secure \
               cluster",
        lost: "an agent of a secure cluster refuses tasks",
        fix: "run the agent as root, or on a kernel with Landlock",
        check: checks::private_files,
    },
    Need {
        name: "ipc_namespace",
        is_optional: false,
        what: "IPC namespaces",
        lost: "tasks share `/dev/shm` and semaphores",
        fix: FIX_FOR_NAMESPACES,
        check: |survey| survey.all_of(&[Part::Ipc]),
    },
    Need {
        name: "seccomp",
        is_optional: false,
        what: "seccomp filters for system calls",
        lost: "tasks can use all system calls",
        fix: "use a kernel with `CONFIG_SECCOMP_FILTER`",
        check: |survey| survey.all_of(&[Part::Seccomp]),
    },
    Need {
        name: "overlayfs",
        is_optional: false,
        what: "overlayfs, with `--work_dir` on neither overlayfs nor a network file system",
        lost: "images run only in Docker Engine",
        fix: "run `modprobe overlay` as root. In a container, put `--work_dir` on a volume",
        check: |survey| survey.all_of(&[Part::Overlay]),
    },
    Need {
        name: "user_namespace",
        is_optional: false,
        what: "user namespaces, and ID-mapped overlayfs (Linux 5.19)",
        lost: "root in an image would be root of the host, so images are refused",
        fix: "upgrade the kernel and allow user namespaces, or accept the risk with \
                 `--no_isolation=user_namespace`",
        check: |survey| survey.all_of(&[Part::IdMaps]),
    },
    Need {
        name: "metadata",
        is_optional: true,
        what: "BPF on cgroup v2",
        lost: "in a cloud, tasks can reach the metadata service, and use the host's role",
        fix: "run the agent as root, on a host with cgroup v2",
        check: |_| {
            Blocker::load(&[])
                .map(drop)
                .map_err(|error| error.to_string())
        },
    },
    Need {
        name: "networks",
        is_optional: true,
        what: "CNI plugins and `iptables`",
        lost: "no container networks, and no `--publish`",
        fix: "install `iptables` and `containernetworking-plugins`; on RHEL 10, extract the \
              plugins' own release into `/opt/cni/bin`",
        check: checks::networks,
    },
    Need {
        name: "cluster_network",
        is_optional: true,
        what: "`ip`, `nft`, `conntrack`, the CNI plugin `ptp`, and a kernel with nftables",
        lost: "no containers on the cluster network",
        fix: "install `iproute2`, `nftables`, `conntrack` and `containernetworking-plugins`",
        check: checks::cluster_network,
    },
    Need {
        name: "wireguard",
        is_optional: true,
        what: "a kernel with WireGuard, and `wg`",
        lost: "the cluster network works only with VXLAN, which does not encrypt",
        fix: "install `wireguard-tools`, and run `modprobe wireguard`",
        check: |survey| survey.wireguard.clone(),
    },
    Need {
        name: "firewall",
        is_optional: true,
        what: "no firewall that drops packets by default, other than Docker's or ufw's",
        lost: "the firewall may block the cluster network",
        fix: "accept the tunnel's UDP port and the network's subnet. With firewalld, add the \
                 subnet to the zone `trusted`",
        check: |_| checks::firewall(),
    },
    Need {
        name: MAPPED_PORTS,
        is_optional: true,
        what: "no mapped port that bypasses the host's firewall",
        lost: "every machine that reaches this host can connect to those ports, even if ufw denies \
               them",
        fix: "block it in your provider's firewall. Apps in the built-in runtime \
              can set `internal: true` in the port mapping",
        check: |_| checks::mapped_ports(),
    },
    Need {
        name: TUNNEL,
        is_optional: false,
        what: "while the cluster network is on, full-size packets reach all other hosts",
        lost: "connections to containers on those hosts fail, or open and then hang",
        fix: "allow the tunnel's UDP port between all hosts. If only large packets are lost, \
                 lower `--mtu` of `tepui network enable`",
        check: |_| checks::tunnel(),
    },
    Need {
        name: "name_server",
        is_optional: true,
        what: "a name server that is not on loopback",
        lost: "containers on a network cannot resolve names",
        fix: "add one to `/etc/resolv.conf`, or set `--default_container_dns`",
        check: checks::name_server,
    },
    Need {
        name: "certificates",
        is_optional: true,
        what: "CA certificates",
        lost: "no images or files from `https` URLs",
        fix: "install `ca-certificates`",
        check: |_| checks::certificates(),
    },
    Need {
        name: "archives",
        is_optional: true,
        what: "`tar`, `gzip`, `bzip2`, `xz`, `zstd` and `unzip`",
        lost: "fetched archives in the missing formats cannot be extracted",
        fix: "install the packages with these names (`xz` is in `xz-utils`)",
        check: |_| checks::programs(&["tar", "gzip", "bzip2", "xz", "zstd", "unzip"]),
    },
    Need {
        name: "ftp",
        is_optional: true,
        what: "`curl`",
        lost: "no files from `ftp` URLs",
        fix: "install `curl`",
        check: |_| checks::programs(&["curl"]),
    },
    Need {
        name: "docker",
        is_optional: true,
        what: "Docker Engine, with `live-restore`",
        lost: "no `privileged`, `parameters` or named volumes. Without `live-restore`, \
                 restarting the engine kills its tasks",
        fix: "install it, set `\"live-restore\": true` in `/etc/docker/daemon.json`, and pass \
              `--containerizers=docker,mesos`",
        check: |survey| survey.docker.clone(),
    },
    Need {
        name: "pressure",
        is_optional: true,
        what: "`/proc/pressure`",
        lost: "tasks with revocable resources are not killed when the host is under memory \
                 pressure",
        fix: "add `psi=1` to the kernel's arguments",
        check: |_| checks::pressure(),
    },
    Need {
        name: "gpus",
        is_optional: true,
        what: "NVIDIA's driver (untested)",
        lost: "no `gpus` resource",
        fix: "on a host with GPUs, install the driver and `nvidia-modprobe`",
        check: |_| checks::gpus(),
    },
];

#[cfg(test)]
mod tests {
    use super::*;
    use std::{env, fs};

    const PAGE: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/reference/host-requirements.md"
    );
    const START: &str = "<!-- doctor -->\n";
    const END: &str = "<!-- /doctor -->";

    fn table() -> String {
        let mut table = String::from("| Name | Requirement | Without it | Fix |\n");
        table += "|---|---|---|---|\n";
        for need in &NEEDS {
            let Need {
                name,
                what,
                lost,
                fix,
                ..
            } = need;
            let optional = if need.is_optional { " (optional)" } else { "" };
            table += &format!("| `{name}`{optional} | {what} | {lost} | {fix} |\n");
        }
        // Markdown requires an empty line after a table.
        table + "\n"
    }

    #[test]
    fn table_cells_have_fewer_than_25_words() {
        for need in &NEEDS {
            for cell in [need.what, need.lost, need.fix] {
                assert!(cell.split_whitespace().count() < 25, "{cell}");
            }
        }
    }

    #[test]
    fn the_reference_page_contains_the_table() {
        let page = fs::read_to_string(PAGE).unwrap();
        let (before, rest) = page.split_once(START).expect("the start marker");
        let (actual, after) = rest.split_once(END).expect("the end marker");
        let expected = table();
        if env::var_os("TEPUI_REWRITE").is_some() {
            fs::write(PAGE, format!("{before}{START}{expected}{END}{after}")).unwrap();
            return;
        }
        assert_eq!(
            actual, expected,
            "run with TEPUI_REWRITE=1 to update {PAGE}"
        );
    }
}
