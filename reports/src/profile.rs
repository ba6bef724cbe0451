//! Measures in which parts a program spends its time, by sampling its stacks with `perf`, if that
//! is installed.

use crate::Report;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use tepui_render::Table;

/// The parts of a program, each as a substring of function names and a display name. A sample is
/// attributed to the first entry whose substring occurs in any function of its stack. So a part
/// must be listed before the parts that call it.
pub type Parts = &'static [(&'static str, &'static str)];

/// The parts of the simulator to which the samples of a profile are attributed.
pub const SIMULATOR: Parts = &[
    ("world::checks", "checks of the core's invariants"),
    ("TraceHash", "the trace hash"),
    ("tepui_sim::observe", "the observers"),
    ("tepui_core::allocator", "the master's allocator"),
    ("tepui_core_master::log", "the replicated log"),
    ("tepui_core_master", "the rest of the master"),
    ("tepui_core::agent", "agents"),
    ("tepui_core::executor", "executors"),
    ("tepui_core::scheduler", "schedulers"),
    ("tepui_frameworks", "model frameworks"),
    ("tepui_sim", "the simulator: queue, network, disks"),
];

/// Prefixes of the functions that allocate, free and copy memory.
const MEMORY: [&str; 8] = [
    "malloc",
    "_int_malloc",
    "_int_free",
    "cfree",
    "realloc",
    "unlink_chunk",
    "__mem",
    "__rust",
];

/// The result of profiling: where the program spent its time, in percent of all samples.
#[derive(Clone, Debug, PartialEq)]
pub struct Profile {
    /// The name of each part of the program, with its percentage of all samples. The largest share
    /// comes first.
    pub parts: Vec<(&'static str, f64)>,
    /// The share of the profile's samples that is spent allocating, freeing and copying memory,
    /// summed over all parts of the program.
    pub memory: f64,
}

impl Profile {
    /// Adds a profile to a report. If `profile` is `None`, adds a note about the requirements of
    /// profiling instead. `sampled` describes the run.
    pub fn show(profile: Option<Profile>, sampled: &str, report: &mut Report) {
        let Some(profile) = profile else {
            report.text(
                "No profile: that requires perf, permission to run it, and a binary with symbols.",
            );
            return;
        };
        let mut table = Table::new(&["where the time goes", "percent"]);
        for (part, percent) in profile.parts {
            table.row([part.to_owned(), format!("{percent:.0}")]);
        }
        report.table(table);
        report.text(format!(
            "Sampled by perf over {sampled}. Of the total time, {:.0} % is spent allocating, \
             freeing and copying memory.",
            profile.memory
        ));
    }
}

/// Runs a program to completion and samples it. `None` if `perf` is missing or has no permission.
#[must_use]
pub fn of(program: &Path, arguments: &[&str], parts: Parts, scratch: &Path) -> Option<Profile> {
    shares(&sample(program, arguments, "ip,sym", scratch)?, parts)
}

/// Like [`of`], for one of the processes that the program starts: the first that is found in a
/// function whose name contains `marker`. Each stack also contains `thread NAME`, because `perf`
/// often cannot unwind a child process' stack through the C library.
#[must_use]
pub fn of_process(
    program: &Path,
    arguments: &[&str],
    marker: &str,
    parts: Parts,
    scratch: &Path,
) -> Option<Profile> {
    let samples = sample(program, arguments, "comm,pid,ip,sym", scratch)?;
    shares(&stacks_of_process(&samples, marker)?, parts)
}

/// Selects the stacks of one process. The first line of each sample has the thread's name and the
/// process ID.
fn stacks_of_process(samples: &str, marker: &str) -> Option<String> {
    let mut parsed = Vec::new();
    for sample in samples.split("\n\n") {
        if let Some((head, stack)) = sample.trim_start().split_once('\n')
            && let Some((thread, pid)) = head.trim_end().rsplit_once(' ')
        {
            parsed.push((pid, format!("{stack}\nthread {}\n\n", thread.trim_end())));
        }
    }
    let (wanted, _) = parsed.iter().find(|(_, stack)| stack.contains(marker))?;
    let own = parsed.iter().filter(|(pid, _)| pid == wanted);
    Some(own.map(|(_, stack)| stack.as_str()).collect())
}

/// Runs a program to completion, and returns these `fields` of its samples from `perf script`.
fn sample(program: &Path, arguments: &[&str], fields: &str, scratch: &Path) -> Option<String> {
    std::fs::create_dir_all(scratch).ok()?;
    let data = scratch.join("perf.data");
    let mut record = Command::new("perf");
    record.args([
        "record",
        "-q",
        "-F",
        "199",
        "--call-graph",
        "dwarf,16384",
        "-o",
    ]);
    record.arg(&data).arg("--").arg(program).args(arguments);
    let quiet = record.stdout(Stdio::null()).stderr(Stdio::null());
    quiet.status().ok().filter(ExitStatus::success)?;
    let mut script = Command::new("perf");
    // Resolving inlined functions takes minutes in this large program.
    script.args(["script", "--no-inline", "-F", fields, "-i"]);
    script.arg(&data);
    let stacks = script.stderr(Stdio::null()).output().ok()?;
    Some(String::from_utf8_lossy(&stacks.stdout).into_owned())
}

/// Computes the shares from the output of `perf script`: the innermost function of a stack comes
/// first, and stacks are separated by empty lines.
fn shares(stacks: &str, parts: Parts) -> Option<Profile> {
    let mut counts = vec![0_u32; parts.len()];
    let mut memory = 0_u32;
    let mut all = 0_u32;
    for stack in stacks
        .split("\n\n")
        .filter(|stack| !stack.trim().is_empty())
    {
        all += 1;
        let innermost = stack.trim_start().lines().next().unwrap_or_default();
        let function = innermost.split_whitespace().nth(1).unwrap_or_default();
        memory += u32::from(MEMORY.iter().any(|name| function.starts_with(name)));
        if let Some(part) = parts.iter().position(|(name, _)| stack.contains(name)) {
            counts[part] += 1;
        }
    }
    // Return no profile if no sample matched any of the `parts`. This happens when the binary has
    // no symbols.
    if counts.iter().all(|count| *count == 0) {
        return None;
    }
    let percent = |count: u32| 100.0 * f64::from(count) / f64::from(all);
    let mut parts: Vec<_> = parts
        .iter()
        .zip(counts)
        .map(|((_, name), count)| (*name, percent(count)))
        .collect();
    parts.sort_by(|a, b| b.1.total_cmp(&a.1));
    Some(Profile {
        parts,
        memory: percent(memory),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_of_other_processes_are_left_out() {
        let samples = "a  7 \n\t1 client\n\nb  8 \n\t1 malloc\n\nc  8 \n\t1 server\n\n";
        let expected = "\t1 malloc\nthread b\n\n\t1 server\nthread c\n\n";
        assert_eq!(stacks_of_process(samples, "server").unwrap(), expected);
        assert_eq!(stacks_of_process(samples, "other"), None);
    }

    #[test]
    fn a_sample_belongs_to_the_innermost_part_that_has_a_name() {
        let stacks = "\
            \n  1 malloc\n  2 tepui_core::allocator::cycle::allocate\n\
            \x20 3 tepui_core_master::x\n\
            \n  1 tepui_core_master::x\n  2 tepui_sim::world::World::run_until\n\
            \n  1 tepui_core_master::log::x\n  2 tepui_sim::world::checks::check_node\n\
            \n  1 tepui_sim::world::World::run_until\n\n";
        let profile = shares(stacks, SIMULATOR).unwrap();
        assert_eq!(profile.memory, 25.0);
        for name in [
            "the master's allocator",
            "the rest of the master",
            "checks of the core's invariants",
            "the simulator: queue, network, disks",
        ] {
            assert!(profile.parts.contains(&(name, 25.0)), "{name}");
        }
        assert!(profile.parts.contains(&("the trace hash", 0.0)));
        assert_eq!(shares("\n", SIMULATOR), None);
        assert_eq!(shares("\n  1 [unknown]\n\n", SIMULATOR), None);
    }
}
