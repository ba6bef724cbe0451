//! The list of all published reports, with what each requires.

use crate::commands::{KTH, LAUNCH_DRIVER, OPENB};
use Argument::{ComposeImages, HostTests, Input, Program, Tepui};
use Requirement::{Binary, External, Installed, Root, Tool};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requirement {
    /// The report measures a separate `tepui` binary.
    Binary,
    Root,
    /// This path in `$TEPUI_SHARED`, which is not part of the repository.
    External(&'static str),
    /// These programs in `PATH`.
    Installed(&'static [&'static str]),
    /// This path in the directory that `.ci/tools` fills.
    Tool(&'static str),
}

/// A path that a script takes as an argument.
#[derive(Clone, Copy)]
pub(crate) enum Argument {
    Tepui,
    /// The program in this environment variable, or else the program with this name in `PATH`.
    Program {
        variable: &'static str,
        name: &'static str,
    },
    /// This path in `$TEPUI_SHARED`.
    Input(&'static str),
    /// The images of the Compose projects, which are built if they are missing.
    ComposeImages,
    /// The test program of the cluster network, which is built.
    HostTests,
}

/// A program that generates a report instead of `tepui-reports`. It accepts `--out DIR`.
#[derive(Clone, Copy)]
pub(crate) struct Script {
    pub path: &'static str,
    pub arguments: &'static [Argument],
}

#[derive(Clone, Copy)]
pub(crate) struct Entry {
    pub name: &'static str,
    pub requires: &'static [Requirement],
    pub script: Option<Script>,
}

const fn entry(name: &'static str, requires: &'static [Requirement]) -> Entry {
    Entry {
        name,
        requires,
        script: None,
    }
}

impl Entry {
    const fn by(self, path: &'static str, arguments: &'static [Argument]) -> Entry {
        Entry {
            script: Some(Script { path, arguments }),
            ..self
        }
    }
}

/// The directory of the Compose projects in `$TEPUI_SHARED`.
pub(crate) const COMPOSE: &str = "compose";

const TEST_HOSTS: Requirement = Installed(&["mmdebstrap"]);
const IMAGE_TOOLS: Requirement = Installed(&["umoci", "skopeo", "jq"]);

const NOMAD: Argument = Program {
    variable: "TEPUI_NOMAD",
    name: "nomad",
};

/// A Python that has the package `hyperqueue`.
const HYPERQUEUE: Argument = Program {
    variable: "TEPUI_HYPERQUEUE",
    name: "target/hyperqueue/bin/python",
};

/// The reports that are most likely to find a bug come first, so that the measurements come
/// after its fix.
pub(crate) const REPORTS: &[Entry] = &[
    entry("swarm", &[Binary]),
    entry("predictions", &[]),
    entry("kills", &[Binary, Root]),
    entry(SOAK, &[Binary, Root]),
    entry("predictions-real", &[Binary]),
    entry("fuzz", &[Installed(&["c++"])]),
    entry(MUTANTS, &[Installed(&["patch"])]),
    entry("lost-host", &[Root, TEST_HOSTS]).by("reports/lost-host/trial", &[Tepui]),
    entry("shipping", &[Root, TEST_HOSTS]).by("reports/shipping/trial", &[Tepui]),
    entry(
        "network",
        &[Root, TEST_HOSTS, Installed(&["nft", "conntrack"])],
    )
    .by("runtime/tests/trials/network/trial", &[Tepui, HostTests]),
    entry(
        "compose",
        &[
            Root,
            TEST_HOSTS,
            IMAGE_TOOLS,
            External(COMPOSE),
            Tool("compose"),
        ],
    )
    .by(
        "reports/compose/trial",
        &[Tepui, Input(COMPOSE), ComposeImages],
    ),
    entry("failover", &[Binary]),
    entry("append", &[Binary]),
    entry("launch", &[Binary, External(LAUNCH_DRIVER)]),
    entry("speed", &[Binary]),
    entry("tasks", &[Binary]),
    entry("recording", &[Binary]),
    entry("containers", &[Binary, Root]),
    entry("launch-cost", &[Binary, Root]),
    entry("state", &[Binary]),
    entry("schedulers", &[Binary]),
    entry("graphs", &[Binary]),
    entry("rehearsal", &[Binary]),
    entry("security", &[Binary]),
    entry("growth", &[Binary]),
    entry("timings", &[Binary, Root]),
    entry("queue-waits", &[External(KTH)]),
    entry("colocation", &[Binary, Root]),
    entry("agent-order", &[External(OPENB)]),
    entry("nomad", &[Root]).by("reports/nomad/compare.py", &[Tepui, NOMAD]),
    entry(
        "docker",
        &[
            Root,
            IMAGE_TOOLS,
            Installed(&["dockerd", "docker-registry", "busybox"]),
        ],
    )
    .by("reports/docker/run_images.py", &[Tepui]),
    entry("queue-cost", &[Root, Installed(&["slurmctld", "munged"])])
        .by("reports/queue-cost/queue_cost.py", &[Tepui, HYPERQUEUE]),
    entry("backup-cost", &[Root, Installed(&["restic"])])
        .by("reports/backup-cost/backup_cost.py", &[Tepui]),
];

/// Reports that are not published, and are generated only if they are named.
const ON_REQUEST: &[Entry] = &[entry("plan-sizes", &[Binary]), entry("clusters", &[Binary])];

pub(crate) fn known() -> impl Iterator<Item = Entry> {
    REPORTS.iter().chain(ON_REQUEST).copied()
}

/// The name of the mutation testing report. It skips individual bugs that it has already found, and
/// keeps their earlier results.
pub(crate) const MUTANTS: &str = "mutants";

/// The name of the soak report, and the flags of its published form.
pub(crate) const SOAK: &str = "soak";
pub(crate) const SOAK_FLAGS: [&str; 3] = ["--minutes=8", "--secure", "--apps"];
