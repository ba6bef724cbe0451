//! The last section of every report, which tells a reader how to repeat the measurement.

pub(crate) const HEADING: &str = "How to repeat this report";

/// The paragraph that introduces the command for repeating a report.
pub(crate) const INTRODUCTION: &str = "Run this command in the root of a checkout, on an idle \
    Linux host with Rust and a C compiler. It overwrites the report in `reports/published`, unless \
    you add `--out DIR`.";

const ROOT: &str = "The measurement requires root.";

const MESOS: &str = "The command does not run Mesos. Its figures are constants in the report's \
    source, measured once on the same kind of host with Mesos 1.12.0, built with gcc -O2 from \
    https://github.com/apache/mesos. The scripts of that measurement are not public.";

const OPENB: &str = "The command requires the openb trace, which is public: copy the CSV files of \
    `cluster-trace-gpu-v2023/csv` in https://github.com/alibaba/clusterdata to \
    `$TEPUI_SHARED/traces/openb`.";

/// The paragraphs that follow the command for reproducing the report `name`. They say what the
/// command requires, and where to get it.
pub(crate) fn requirements(name: &str) -> &'static [&'static str] {
    match name {
        "allocation" | "failover" | "failover-stop" | "state" => &[MESOS],
        "agent-order" | "sharing" => &[OPENB],
        "append" => &[
            "The command does not run etcd (https://github.com/etcd-io/etcd). Its figures were \
             measured once, and are constants in the report's source.",
        ],
        "clusters" => &["The larger cluster requires 10 GiB of memory."],
        "containers" => &[ROOT, MESOS],
        "frameworks" => &[
            "The measurement requires Java, Python and Apache Spark 3.5 \
             (https://spark.apache.org). `.ci/tools` installs Spark, or pass its home directory \
             with `--spark`.",
        ],
        "fuzz" => {
            &["The command requires a C++ compiler, and ten minutes of a core for each target."]
        }
        "verdicts" => &[ROOT, "It also requires `jq`."],
        "kills" => &[
            ROOT,
            "Kinds of containers whose tools are not installed, such as Docker Engine, are left \
             out.",
        ],
        "launch" => &[
            "The command requires Python and the driver `launch_bench.py` in \
             `$TEPUI_SHARED/bench`. That driver is not public, so the `script` rows cannot be \
             repeated outside the project. The `own` rows need only `tepui measure launch`: \
             `reports/README.md` has the commands.",
            MESOS,
        ],
        "launch-cost" => &[
            ROOT,
            "It also requires the baseline binary. Check out the commit that is shown in the \
             baseline's version, build it with `cargo build --release -p tepui`, and set \
             `TEPUI_FORMER` to the binary's path.",
        ],
        "mutants" => &[
            "The command requires `patch`. Without `--only` it tests all bugs, which takes hours.",
        ],
        "planning" => &[
            OPENB,
            "The arrival order, `orders/default_seed42.json` in that directory, and the reference \
             implementation are not public. `reports/README.md` shows how to generate an order of \
             the same length. The counts of scores then differ.",
        ],
        "queue-waits" => &[
            "The command requires the log of KTH's IBM SP2 by Lars Malinowsky, from Dror \
             Feitelson's Parallel Workloads Archive, as \
             `$TEPUI_SHARED/traces/kth/KTH-SP2-1996.swf`. The copy used here is \
             `experiments/data/KTH-SP2/swf_unfiltered/log.swf` in \
             https://github.com/jad-darrous/predictsim.",
        ],
        "recording" => &["`--perf` requires `perf` and a binary with symbols."],
        "speed" => &[
            "`--perf` requires `perf` and a binary with symbols. The command does not run madsim \
             or turmoil, which are on crates.io. Their rates were measured once, with programs \
             that are not public.",
        ],
        "tasks" => &[
            "The command does not run Nomad. Its figures are those that HashiCorp published for \
             the Two Million Container Challenge.",
        ],
        "colocation" | "timings" => &[ROOT],
        _ => &[],
    }
}
