//! Jobs on several hosts in a secure cluster: the remote shell, Open MPI and MPICH.

use super::images;
use super::installed::{Registry, run};
use crate::support::needs::{available, is_root};
use crate::support::secure::SecureCluster;
use crate::support::{Directory, Running, free_ports, nothing_left, tepui, until};
use nix::sys::signal::Signal;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Output;
use tepui_core::agent::gang;
use tepui_testkit::network::Network;

/// The suffixes of Debian's MPI commands.
const IMPLEMENTATIONS: [&str; 2] = ["openmpi", "mpich"];

/// `ranks.c`, compiled for each implementation, in a directory that all users can write to.
struct Programs(tempfile::TempDir);

impl Programs {
    fn compile() -> Option<Programs> {
        let needed = [
            "mpicc.openmpi",
            "mpirun.openmpi",
            "mpicc.mpich",
            "mpirun.mpich",
        ];
        if !is_root() || !available(&needed) {
            return None;
        }
        let programs = Programs(tempfile::tempdir().unwrap());
        let source = programs.0.path().join("ranks.c");
        fs::write(&source, include_str!("ranks.c")).unwrap();
        open_to_all(programs.0.path());
        for name in IMPLEMENTATIONS {
            let directory = programs.directory(name);
            fs::create_dir(&directory).unwrap();
            open_to_all(&directory);
            let binary = directory.join("ranks");
            let arguments = [source.to_str().unwrap(), "-o", binary.to_str().unwrap()];
            run(&format!("mpicc.{name}"), &arguments);
            open_to_all(&binary);
        }
        Some(programs)
    }

    fn directory(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// A script that copies the program into each member's sandbox, and runs it there.
    fn script(&self, name: &str) -> String {
        let directory = self.directory(name);
        let directory = directory.display();
        format!(
            "for rank in $(seq 0 $((TEPUI_GANG_SIZE - 1))); do\n\
               $TEPUI_GANG_RSH $rank 'cat >ranks && chmod +x ranks' <{directory}/ranks || exit\n\
             done\n\
             mpirun.{name} ./ranks {directory}"
        )
    }

    fn release(&self, name: &str) {
        fs::write(self.directory(name).join("continue"), "").unwrap();
    }
}

fn open_to_all(path: &Path) {
    fs::set_permissions(path, PermissionsExt::from_mode(0o777)).unwrap();
}

/// Two agents on one machine.
fn two_agents() -> SecureCluster {
    let mut cluster = SecureCluster::start(&[]);
    cluster.join("agent", &[]);
    cluster
}

fn run_job(cluster: &SecureCluster, flags: &[&str], script: &str) -> Output {
    let submit = ["queue", "submit", "--hosts=2", "--time=100s", "--wait"];
    cluster.run(&[&submit, flags, &["--mem=512", "--", script]].concat())
}

#[track_caller]
fn assert_prints(output: &Output, code: i32, text: &str) {
    assert_eq!(String::from_utf8_lossy(&output.stdout), text, "{output:?}");
    assert_eq!(output.status.code(), Some(code), "{output:?}");
}

/// The member programs of a gang of two, without a cluster. Both run in `directory`.
struct Pair {
    first: Running,
    second: Running,
    directory: Directory,
}

impl Pair {
    fn start(script: &str) -> Pair {
        let directory = Directory::new();
        let ports = free_ports(2);
        let addresses = format!("127.0.0.1:{} 127.0.0.1:{}", ports[0], ports[1]);
        let key = format!("{:032}{:032}", std::process::id(), ports[0]);
        let [first, second] = ["0", "1"].map(|rank| {
            let mut command = tepui();
            command.args([gang::ARGUMENT, "/bin/sh", "-c", script]);
            command.env(gang::KEY, &key).env(gang::RANK, rank);
            command
                .env(gang::ADDRESSES, &addresses)
                .env(gang::SLOTS, "1");
            command.current_dir(directory.path()).env_remove("HOME");
            Running::start(&mut command, &directory.path().join(rank))
        });
        Pair {
            first,
            second,
            directory,
        }
    }

    /// Waits until the script has succeeded, and returns its standard error.
    fn finish(&mut self) -> String {
        assert_eq!(self.first.wait(), 0);
        assert_eq!(self.second.wait(), 0);
        self.first.log_text()
    }
}

#[test]
fn a_gang_that_has_lost_a_member_does_not_succeed() {
    let mut pair = Pair::start("touch started; until test -e lost; do sleep 0.05; done");
    let file = |name: &str| pair.directory.path().join(name);
    until("the script runs", || file("started").exists().then_some(()));
    pair.second.kill();
    fs::write(file("lost"), "").unwrap();
    until("the first member reports the loss", || {
        let log = pair.first.log_text();
        log.contains("lost the connection to member 1")
            .then_some(())
    });
    pair.first.signal(Signal::SIGTERM);
    assert_eq!(pair.first.wait(), 143);
}

#[test]
fn a_command_that_does_not_read_its_input_stops_with_its_client() {
    let script = r#"
        command='trap "touch stopped" TERM; touch started; sleep 1000 & wait'
        $TEPUI_GANG_RSH 1 "$command" </dev/zero & client=$!
        until test -e started; do sleep 0.05; done
        kill $client
        until test -e stopped; do sleep 0.2; done
    "#;
    Pair::start(script).finish();
}

#[test]
#[ignore = "waits for many seconds: run it on demand"]
fn a_slow_reader_gets_all_output_of_the_remote_shell() {
    let script = "yes | $TEPUI_GANG_RSH 1 'head -c 600000 /dev/zero' | (sleep 12; wc -c >&2)";
    assert_eq!(Pair::start(script).finish(), "600000\n");
}

#[test]
fn the_script_gets_the_settings_for_large_gangs_and_for_open_mpi_5() {
    let script = "echo $OMPI_MCA_plm_rsh_num_concurrent $PRTE_MCA_hwloc_default_binding_policy >&2";
    assert_eq!(Pair::start(script).finish(), "2 none\n");
}

#[test]
fn open_mpi_5_gets_the_hosts_the_remote_shell_and_a_home() {
    let script = r#"test "$PRTE_MCA_plm_ssh_agent" = "$TEPUI_GANG_RSH" &&
        test -n "$HOME" && $TEPUI_GANG_RSH 1 'test -n "$HOME"' &&
        cat "$PRTE_MCA_prte_default_hostfile" >&2"#;
    let hosts = Pair::start(script).finish();
    assert_eq!(hosts, "localhost slots=1\nmember-1 slots=1\n");
}

#[test]
#[ignore = "needs Open MPI 5: set TEPUI_OPEN_MPI_5 to a prefix that all users can read"]
fn open_mpi_5_uses_all_hosts() {
    let prefix = std::env::var("TEPUI_OPEN_MPI_5").unwrap();
    let script = format!(
        "export PATH={prefix}/bin:$PATH; cat >ranks.c <<'END'\n{}END\n\
         cc ranks.c -o ranks -I{prefix}/include -L{prefix}/lib -lmpi -Wl,-rpath,{prefix}/lib\n\
         $TEPUI_GANG_RSH 1 'cat >ranks && chmod +x ranks' <ranks\n\
         touch continue; $TEPUI_GANG_RSH 1 touch continue\n\
         mpirun sh -c 'echo $MESOS_SANDBOX' | sort -u | wc -l; mpirun ./ranks .",
        include_str!("ranks.c")
    );
    let network = Network::new().unwrap();
    let hub = network.hub().clone();
    let output = hub.enter(|| {
        let mut cluster = SecureCluster::new(Some(network));
        cluster.init(&["--network=none"]);
        cluster.join("agent", &[]);
        Ok(run_job(&cluster, &["--cpus=2"], &script))
    });
    let output = output.unwrap();
    assert_prints(&output, 0, "2\n4 ranks, sum 6\n");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!errors.contains("lost the connection"), "{errors}");
}

const SHELL_SCRIPT: &str = r#"
    rsh=$TEPUI_GANG_RSH
    test "$(id -u)" != 0 || echo runs as root
    $rsh 1 'echo $TEPUI_GANG_RANK of $TEPUI_GANG_SIZE'
    { env; $rsh 1 env; } | grep -c TEPUI_GANG_KEY
    head -c 3000000 /dev/urandom >sent
    $rsh member-1 cat <sent | cmp - sent
    $rsh 1 'echo to stderr >&2; exit 7' 2>&1 >/dev/null; echo $?
    $rsh 2 true 2>&1; echo $?
    $rsh 1 'trap "touch stopped" TERM; touch started; sleep 1000 & wait' & client=$!
    until $rsh 1 test -e started; do sleep 0.05; done
    kill $client
    until $rsh 1 test -e stopped; do sleep 0.05; done
    $rsh 1 'sleep 1000 >/dev/null 2>&1 &'
    exit 3
"#;

#[test]
fn the_remote_shell_and_both_kinds_of_mpirun_work_on_one_machine() {
    let Some(programs) = Programs::compile() else {
        return;
    };
    let cluster = two_agents();
    let expected = "1 of 2\n0\nto stderr\n7\n\
        tepui: '2' is not a host of this job: use a number from 0 to 1\n255\n";
    assert_prints(&run_job(&cluster, &[], SHELL_SCRIPT), 3, expected);
    for name in IMPLEMENTATIONS {
        programs.release(name);
        let output = run_job(&cluster, &["--cpus=2"], &programs.script(name));
        assert_prints(&output, 0, "4 ranks, sum 6\n");
    }
    for host in &cluster.hosts {
        nothing_left(&host.path("agent/slaves"));
    }
}

#[test]
fn the_member_program_runs_in_an_image_without_a_c_library() {
    if !images::is_possible() {
        return;
    }
    let registry = Registry::start();
    let image = format!("--image={}", images::image(&registry));
    // The job has 512 MiB of memory, which is also the size of its `/dev/shm`.
    let script = "cat /etc/of-image | $TEPUI_GANG_RSH 1 'id -u; cat; echo $TEPUI_GANG_RANK'
        case $(cat /proc/mounts) in */dev/shm*size=5?????k*) echo large; esac";
    let output = run_job(&two_agents(), &[&image], script);
    assert_prints(&output, 0, "7\nyes\n1\nlarge\n");
}

#[test]
#[ignore = "needs three masters and many CPU seconds: run it on demand"]
fn mpi_programs_on_three_hosts_continue_through_a_change_of_leader() {
    let Some(programs) = Programs::compile().filter(|_| available(&["ip"])) else {
        return;
    };
    let network = Network::new().unwrap();
    let hub = network.hub().clone();
    let result = hub.enter(|| {
        change_the_leader(SecureCluster::new(Some(network)), &programs);
        Ok(())
    });
    result.unwrap();
}

fn change_the_leader(mut cluster: SecureCluster, programs: &Programs) {
    cluster.init(&["--network=none"]);
    cluster.join("master", &[]);
    cluster.join("master", &[]);
    until("one master may fail", || {
        let masters = cluster.says(&["masters"]);
        masters.contains("1 of 3 may fail").then_some(())
    });
    let submissions = IMPLEMENTATIONS.map(|name| {
        let script = programs.script(name);
        let flags = ["--hosts=3", "--cpus=1", "--mem=512", "--retries=0", "--"];
        let id = cluster.says(&[&["queue", "submit"], &flags[..], &[&script]].concat());
        id.trim().to_owned()
    });
    for name in IMPLEMENTATIONS {
        let has_started = |rank| programs.directory(name).join(format!("started.{rank}"));
        until("all ranks have exchanged messages", || {
            (0..3).all(|rank| has_started(rank).exists()).then_some(())
        });
    }

    let previous = cluster.leader();
    let mut hosts = cluster.hosts.iter();
    let host = hosts.find(|host| host.master == previous).unwrap();
    // While the host's supervisor is paused, it does not restart the master.
    host.node.signal(Signal::SIGSTOP);
    let master = nix::unistd::Pid::from_raw(host.pid("master").unwrap().cast_signed());
    nix::sys::signal::kill(master, Signal::SIGKILL).unwrap();
    assert_ne!(cluster.leader(), previous);
    host.node.signal(Signal::SIGCONT);

    for (name, id) in IMPLEMENTATIONS.iter().zip(&submissions) {
        programs.release(name);
        cluster.says(&["queue", "wait", id]);
        let output = cluster.says(&["logs", &format!("q{id}")]);
        assert!(output.contains("3 ranks, sum 3\n"), "{name}: {output}");
    }
    for host in &cluster.hosts {
        // A second attempt would have sandboxes of its own.
        let sandboxes = super::sandboxes(&host.path("agent"));
        assert_eq!(sandboxes.len(), submissions.len(), "{sandboxes:?}");
    }
}

#[test]
fn a_gang_runs_a_script_without_an_interpreter_line() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let script = directory.path().join("script");
    fs::write(&script, "echo $TEPUI_GANG_SIZE\n").unwrap();
    open_to_all(directory.path());
    open_to_all(&script);
    let output = run_job(&two_agents(), &[], script.to_str().unwrap());
    assert_prints(&output, 0, "2\n");
}
