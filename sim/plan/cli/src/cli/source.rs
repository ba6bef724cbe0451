//! The flags that select a command's machines and tasks. All commands share them.

use super::outputs::quoted;
use crate::report::words::{count, counted};
use crate::report::{Baseline, Placed};
use crate::yaml::parse_cluster;
use clap::Args;
use std::path::PathBuf;
use tepui_core::placement::{Free, Measure, Policy};
use tepui_core::resources::Role;
use tepui_core::rng::SplitMix64;
use tepui_plan::PlanError;
use tepui_plan::cluster::{
    Daemons, Machine, Order, Running, Snapshot, Task, Workload, arrivals_up_to_load, some_of,
    unmatched,
};
use tepui_plan::grow::{places, why_nowhere};
use tepui_plan::input::{self, Ask, ColumnName, Given, Mapping};
use tepui_plan::place::usual_policies;
use tepui_plan_readers::{Document, Inputs};

/// How arrivals are placed before the cluster is examined.
#[derive(Clone, Copy, Debug, Args)]
#[command(next_help_heading = "Arriving tasks")]
pub(super) struct Filling {
    /// Place arrivals until they have requested this much of all GPUs, in percent. By default, all
    /// arrivals are placed.
    #[arg(long, value_name = "PERCENT")]
    pub(super) load: Option<u32>,
    /// The policy that places arrivals. By default FirstFit, or the policy that places the most of
    /// them.
    #[arg(long)]
    pub(super) policy: Option<Policy>,
    /// The seed for the order of arrivals, if there is no --order.
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
}

/// The input: lists of machines and tasks, a YAML file, a live master, or saved answers of a
/// master. The output of other tools is recognised by its contents, whichever flag names it.
#[derive(Debug, Args)]
#[command(next_help_heading = "Input, one of")]
pub(super) struct Source {
    /// A CSV file of machines, with the columns sn, `cpu_milli`, `memory_mib`, gpu, and optionally
    /// model, `disk_mib`, ports, attributes (`rack=r1;zone=z1`), reservations
    /// (`cpus(web):2;mem(web):1024`, which are part of the machine's resources), hostname, price.
    /// Or what kubectl, Nomad or Slurm print, such as `kubectl get nodes -o json`. `-` is standard
    /// input. A directory stands for the JSON files in it, as of `kubectl cluster-info dump`.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    nodes: Vec<PathBuf>,
    /// With --nodes: a CSV file of tasks that arrive, with the columns name, `cpu_milli`,
    /// `memory_mib`, `num_gpu`, and optionally `gpu_milli`, `gpu_spec`, `disk_mib`, ports, role,
    /// application, constraints (`hostname:UNIQUE;rack:GROUP_BY:3`). Or what other tools
    /// print, such as `kubectl get pods -A -o json`. Takes several files, or a directory.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    tasks: Vec<PathBuf>,
    /// With --tasks: a JSON file with the order in which tasks arrive (`arrivals`), and in which
    /// machines win ties (`nodes`), as positions in the lists sorted by name. By default, both
    /// orders are random.
    #[arg(long, value_name = "FILE", requires = "tasks")]
    order: Option<PathBuf>,
    /// A column with another name or other units than above: `cpu_milli=Cores*1000`,
    /// `tasks.memory_mib=RAM_GiB*1024`. Applies to both lists, unless it begins with `nodes.` or
    /// `tasks.`; may be given more than once. `count=` or `status=` ignores that column.
    #[arg(long = "column", value_name = "USUAL=THEIRS[*FACTOR]")]
    columns: Vec<ColumnName>,
    /// A column of --nodes that contains an attribute; may be given more than once.
    #[arg(long = "attribute-column", value_name = "NAME", requires = "nodes")]
    attributes: Vec<String>,
    /// A word in a column of status that means that a machine accepts no tasks, or that a task has
    /// ended; may be given more than once. The usual English ones are known.
    #[arg(long, value_name = "WORD", requires = "nodes")]
    out_of_use: Vec<String>,
    /// A cluster as YAML: machines, roles, running applications, arrivals.
    #[arg(long, value_name = "FILE")]
    cluster: Vec<PathBuf>,
    /// A live cluster: host:port[,host:port..] of any masters, zk://host:port/path, or a name from
    /// `tepui context`. Without a value, the cluster that other commands use by default.
    #[arg(long, value_name = "MASTERS", alias = "master", alias = "context", num_args = 0..=1,
          default_missing_value = "")]
    from: Option<String>,
    /// A file with a master's response to /state, /slaves or /roles; may be given once for each.
    #[arg(long = "state", value_name = "FILE")]
    states: Vec<PathBuf>,
}

/// What a command needs to know about a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Needs {
    /// Only the free resources of each machine, not the individual tasks.
    Room,
    /// The command needs the individual tasks that are running or waiting.
    Tasks,
    /// The tasks that run or wait, and also those that have ended.
    History,
    /// The tasks, with their times if a list has any.
    Times,
    /// The command plans a purchase, so the input may have no machines. It needs the individual
    /// tasks only if `grows` is set.
    Purchase { grows: bool },
}

/// The input as a workload: the machines are empty, and all tasks, including running ones, have yet
/// to be placed.
pub(super) struct Read {
    pub(super) workload: Workload,
    pub(super) measure: Measure,
    pub(super) daemons: Daemons,
    /// Notes that tell the user how the input was interpreted.
    pub(super) notes: Vec<String>,
    /// Warnings about anything in the input that could lead to a wrong result.
    pub(super) warnings: Vec<String>,
}

/// A cluster after the planner has placed the newly arriving tasks on its machines.
pub(super) struct Filled {
    pub(super) snapshot: Snapshot,
    /// The arriving tasks that could not be placed on any machine.
    pub(super) pending: Vec<Task>,
    /// The policy that placed the arriving tasks, apart from those in `pending`.
    pub(super) policy: Policy,
    /// Whether tasks were rearranged, because the policy alone could not place all of them.
    pub(super) together: bool,
}

impl Filling {
    /// The flags that make another command place the arrivals in the same way.
    fn flags(&self) -> String {
        let mut flags = String::new();
        flags.extend(self.load.map(|load| format!(" --load {load}")));
        flags.extend(self.policy.map(|policy| format!(" --policy {policy}")));
        flags.extend((self.seed != 1).then(|| format!(" --seed {}", self.seed)));
        flags
    }

    /// The policy that the user chose, or else the default policies.
    pub(super) fn policies(&self, has_gpus: bool) -> Vec<Policy> {
        let usual = || usual_policies(has_gpus);
        self.policy.map_or_else(usual, |policy| vec![policy])
    }
}

impl Source {
    /// The beginning of another command about the same cluster: `plan grow --nodes ..`.
    pub(super) fn command(&self, name: &str, filling: Option<&Filling>) -> String {
        // The pipe of a process substitution is gone when the next command runs.
        let path = |path: &PathBuf| match path.starts_with("/dev/fd") {
            true => "FILE".to_owned(),
            false => path.display().to_string(),
        };
        let paths = |paths: &[PathBuf]| Vec::from_iter(paths.iter().map(path));
        let columns = self.columns.iter().map(ToString::to_string);
        let mut command = format!("tepui plan {name}");
        for (flag, values) in [
            ("--nodes", paths(&self.nodes)),
            ("--tasks", paths(&self.tasks)),
            ("--order", paths(self.order.as_slice())),
            ("--column", columns.collect()),
            ("--attribute-column", self.attributes.clone()),
            ("--out-of-use", self.out_of_use.clone()),
            ("--cluster", paths(&self.cluster)),
            ("--from", Vec::from_iter(self.from.clone())),
            ("--state", paths(&self.states)),
        ] {
            // Without a value, `--from` selects the current cluster.
            let word = |one: &String| match one.is_empty() && flag == "--from" {
                true => format!(" {flag}"),
                false => format!(" {flag} {}", quoted(one)),
            };
            command.extend(values.iter().map(word));
        }
        command + &filling.map_or_else(String::new, Filling::flags)
    }

    /// Describes the cluster that the answer is about: the running tasks, how arrivals were placed,
    /// and the tasks without a place.
    pub(super) fn baseline(&self, given: &Given, filling: &Filling, filled: &Filled) -> String {
        let snapshot = &filled.snapshot;
        let pending = &filled.pending;
        let known = given.snapshot.running.len();
        let placed = Placed {
            tasks: snapshot.running.len() - known,
            policy: filled.policy,
            seed: self.order.is_none().then_some(filling.seed),
            together: filled.together,
        };
        let mut text = Baseline {
            machines: snapshot.machines.len(),
            running: known,
            placed: (!given.arrivals.is_empty()).then_some(placed),
            pending: pending.len(),
        }
        .to_string();
        let empty: Vec<Free> = snapshot.machines.iter().map(Machine::free).collect();
        let too_large = pending.iter().find(|task| {
            let shape = &task.shape;
            !empty.iter().any(|free| free.fits(shape))
        });
        if let Some(task) = too_large {
            let why = why_nowhere(&task.shape, &empty, &snapshot.models);
            text += &format!(" {} fits on no machine: {why}.", task.name);
        }
        text
    }

    /// The addresses of the masters, if the input is a live cluster instead of a file.
    pub(super) fn masters(&self) -> Option<&str> {
        self.from.as_deref().filter(|from| from.contains(':'))
    }

    /// Reads the cluster and its arrivals. The running applications in a YAML file are placed by
    /// `policy`, or by the first standard policy that places all of them.
    pub(super) fn given(&self, ask: Ask<'_>, policy: Option<Policy>) -> Result<Given, PlanError> {
        self.given_for(Needs::Tasks, ask, policy)
    }

    /// Like [`Source::given`], but `needs` says which information about the cluster the command
    /// requires.
    pub(super) fn given_for(
        &self,
        needs: Needs,
        ask: Ask<'_>,
        policy: Option<Policy>,
    ) -> Result<Given, PlanError> {
        let mut mapping = Mapping {
            columns: self.columns.clone(),
            attributes: self.attributes.clone(),
            out_of_use: self.out_of_use.clone(),
            reads_times: needs == Needs::Times,
        };
        // An order file refers to positions in the whole list, so finished tasks must be kept.
        if needs == Needs::History || self.has_order() {
            mapping.keep_ended_tasks();
        }
        let policies = policy.map_or_else(|| usual_policies(true), |policy| vec![policy]);
        let yaml = |file: &Document| {
            let parse = |one: &Policy| parse_cluster(&file.name, file.text(), *one);
            let mut read = policies.iter().map(parse);
            let first = read.next().expect("there is a policy");
            first.or_else(|error| read.find_map(Result::ok).ok_or(error))
        };
        let inputs = Inputs {
            nodes: &self.nodes,
            tasks: &self.tasks,
            cluster: &self.cluster,
            states: &self.states,
            master: self.from.as_deref().map(|masters| (masters, ask)),
            mapping: &mapping,
            has_mapping: self.columns.len() + self.attributes.len() + self.out_of_use.len() > 0,
            needs_tasks: !matches!(needs, Needs::Room | Needs::Purchase { grows: false }),
            needs_machines: !matches!(needs, Needs::Purchase { .. }),
            yaml: &yaml,
        };
        let given = inputs.read()?;
        // Skip warnings here, because they are printed with the result.
        for note in given
            .notes
            .iter()
            .filter(|one| !given.warnings.contains(one))
        {
            eprintln!("tepui plan: {}", tepui_render::plain(note));
        }
        Ok(given)
    }

    /// Places the arrivals on the cluster, up to the load in `filling`.
    pub(super) fn filled(&self, given: &Given, filling: &Filling) -> Result<Filled, PlanError> {
        let policies = filling.policies(given.snapshot.has_gpus());
        let first = policies[0];
        if given.arrivals.is_empty() {
            return match filling.load {
                None => Ok(Filled {
                    snapshot: given.snapshot.clone(),
                    pending: Vec::new(),
                    policy: first,
                    together: false,
                }),
                Some(_) => Err(PlanError::Mismatch(
                    "--load requires arriving tasks: --tasks, or arrivals in --cluster".into(),
                )),
            };
        }
        let arrivals = given.arrivals();
        let order = self.order(&arrivals, filling.seed)?;
        let measure = given.workload().measure();
        let seeded = (filling.load.unwrap_or(u32::MAX), filling.seed);
        let fill = |policy: Policy| {
            let start = given.snapshot.clone();
            let (snapshot, pending) = arrivals.placed_on(start, &order, &measure, policy, seeded);
            Filled {
                snapshot,
                pending,
                policy,
                together: false,
            }
        };
        let mut best = fill(first);
        for policy in policies.iter().copied().skip(1) {
            if best.pending.is_empty() {
                break;
            }
            let other = fill(policy);
            if other.pending.len() < best.pending.len() {
                best = other;
            }
        }
        // Do not rearrange tasks if all of them fit, or if the user gave `--order` or `--load`:
        // these flags ask for the result of the policy alone.
        if best.pending.is_empty() || self.order.is_some() || filling.load.is_some() {
            return Ok(best);
        }
        let pending = self.coming(given, filling)?;
        let together = together(given, &pending, &policies, (&measure, filling.seed));
        Ok(match together {
            Some(together) if together.pending.len() < best.pending.len() => together,
            _ => best,
        })
    }

    /// The tasks to add to the cluster, in order of arrival. The list stops when the cluster's GPU
    /// load reaches the level that `filling` specifies.
    pub(super) fn coming(&self, given: &Given, filling: &Filling) -> Result<Vec<Task>, PlanError> {
        let arrivals = given.arrivals();
        let order = self.order(&arrivals, filling.seed)?;
        let there = given
            .snapshot
            .running
            .iter()
            .map(|running| running.task.shape.gpu_milli_total());
        let load = filling.load.unwrap_or(u32::MAX);
        let coming = arrivals_up_to_load(&arrivals, &order, there.sum(), load);
        Ok(coming.map(|task| arrivals.tasks[task].clone()).collect())
    }

    /// Whether the user chose the order in which tasks arrive.
    pub(super) fn has_order(&self) -> bool {
        self.order.is_some()
    }

    /// Reads the input as a workload in which all machines start empty, and every task has yet to
    /// be placed.
    pub(super) fn read(&self, ask: Ask<'_>) -> Result<Read, PlanError> {
        Source::workload(self.given_for(Needs::History, ask, None)?)
    }

    /// Like [`Source::read`], for an input that was already read.
    pub(super) fn workload(given: Given) -> Result<Read, PlanError> {
        let workload = given.workload();
        if workload.tasks.is_empty() {
            let text = "there are no tasks to place: --nodes requires --tasks";
            return Err(PlanError::Mismatch(text.to_owned()));
        }
        let measure = workload.measure();
        Ok(Read {
            workload,
            measure,
            daemons: given.daemons(),
            warnings: warnings(&given, &given.snapshot),
            notes: given.notes,
        })
    }

    /// Describes each input for a report: its name, its contents, and how it was interpreted.
    pub(super) fn described(&self, workload: &Workload, notes: &[String]) -> Vec<(String, String)> {
        let machines = counted(workload.machines.len(), "machine", "machines");
        let gpus = count(workload.gpu_milli() / 1000);
        let machines = format!("{machines}, {}", tepui_core::words::counted(&gpus, "GPU"));
        let shapes = counted(workload.shapes.len(), "shape", "shapes");
        let tasks = counted(workload.tasks.len(), "task", "tasks");
        let tasks = format!("{tasks} of {shapes}");
        let both = format!("{machines}; {tasks}");
        let files = |paths: &[PathBuf], holds: &str| {
            let names = paths.iter().map(|path| path.display().to_string());
            Vec::from_iter(names.map(|name| (name, holds.to_owned())))
        };
        let mut inputs = files(&self.nodes, &machines);
        inputs.extend(files(&self.tasks, &tasks));
        inputs.extend(files(self.order.as_slice(), "the order of arrivals"));
        inputs.extend(files(&self.cluster, &both));
        inputs.extend(self.from.iter().map(|from| (from.clone(), both.clone())));
        inputs.extend(files(&self.states, "a master's responses"));
        if inputs.len() == 1 && self.nodes.is_empty() {
            inputs[0].1 = both;
        }
        let notes = notes.iter().filter_map(|note| note.split_once(": "));
        inputs.extend(notes.map(|(file, note)| (file.to_owned(), note.to_owned())));
        inputs
    }

    /// Returns the order in which tasks arrive and the order of the machines. Both are read from
    /// the user's order file if there is one, and are otherwise shuffled with `seed`.
    pub(super) fn order(&self, workload: &Workload, seed: u64) -> Result<Order, PlanError> {
        match &self.order {
            Some(path) => input::read_order(path, workload),
            None => {
                let mut random = SplitMix64::new(seed);
                Ok(Order {
                    arrivals: random.shuffled(workload.tasks.len()),
                    machines: random.shuffled(workload.machines.len()),
                })
            }
        }
    }

    /// The order of arrivals, for commands to which the order of machines does not matter.
    pub(super) fn arrivals(&self, workload: &Workload, seed: u64) -> Result<Order, PlanError> {
        match &self.order {
            Some(path) => input::read_arrivals(path, workload),
            None => self.order(workload, seed),
        }
    }
}

/// Tries to place all tasks together, by rearranging them. Tasks that fit on no machine at all are
/// left out. Returns the resulting cluster if that succeeds.
fn together(
    given: &Given,
    pending: &[Task],
    policies: &[Policy],
    seeded: (&Measure, u64),
) -> Option<Filled> {
    let mut snapshot = given.snapshot.clone();
    let free = snapshot.free();
    let has_room = |task: &Task| free.iter().any(|free| free.fits(&task.shape));
    let (coming, pending): (Vec<Task>, Vec<Task>) = pending.iter().cloned().partition(has_room);
    let places = places(&snapshot, &coming, policies, seeded)?;
    let placed = coming.into_iter().zip(places).map(|(task, at)| Running {
        task,
        machine: at.place,
        devices: at.devices,
        pinned: false,
    });
    snapshot.running.extend(placed);
    let running = &mut snapshot.running;
    running.sort_by(|left, right| left.task.name.cmp(&right.task.name));
    Some(Filled {
        snapshot,
        pending,
        policy: policies[0],
        together: true,
    })
}

/// Warnings for the result: parts of the input that were not understood, constraints on attributes
/// that no machine has, per-host daemons, and preemptible roles.
pub(super) fn warnings(given: &Given, snapshot: &Snapshot) -> Vec<String> {
    let mut warnings = input_warnings(given, snapshot);
    let marks = given
        .export
        .iter()
        .flat_map(|one| &one.export.operator.preemptible);
    let roles = Vec::from_iter(marks.map(Role::as_str));
    if !roles.is_empty() {
        warnings.push(format!(
            "the figures below count the tasks of preemptible roles ({}) like any others. `tepui \
             rehearse` shows what fits by stopping them.",
            some_of(&roles)
        ));
    }
    warnings
}

/// Like [`warnings`], for a command that models preemption.
pub(super) fn input_warnings(given: &Given, snapshot: &Snapshot) -> Vec<String> {
    let mut warnings = Vec::from_iter(given.unmodelled_sentence());
    warnings.extend_from_slice(&given.warnings);
    warnings.extend(unmatched(&snapshot.constraints, &snapshot.machines));
    warnings.extend(given.daemons().sentence());
    warnings
}
