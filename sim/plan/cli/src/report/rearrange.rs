//! Reports on machines that could be switched off.

use super::figure::{row, stacks};
use super::words::{count, counted, first_of, joined, number, percent};
use super::{Columns, Figure, Part, Report};
use std::collections::BTreeMap;
use tepui_core::placement::{Dimension, Policy};
use tepui_plan::cluster::{Daemons, Machine, Snapshot, Task, shape_in_words};
use tepui_plan::compact::drain::{Drainable, Drained};
use tepui_plan::compact::moves::Move;
use tepui_render::{Cell, Table, Tone};

/// The report on which machines could be drained and switched off.
#[derive(Clone, Copy, Debug)]
pub struct Emptied<'a> {
    /// The cluster whose machines were considered for draining.
    pub snapshot: &'a Snapshot,
    /// Which machines can be drained, and the moves for that.
    pub drained: &'a Drained,
    /// The policy that placed the tasks of the drained machines.
    pub policy: Policy,
}

/// The headers for [`cells`]. The shape is in the last column, because a narrow screen may hide it.
pub(super) const MOVE: [&str; 4] = ["task", "from", "to", "shape"];

/// The table cells that describe a move: the task's name, its old and new machine, and its
/// resources.
pub(super) fn cells(snapshot: &Snapshot, step: &Move) -> [Cell; 4] {
    let task = &snapshot.running[step.task].task;
    let [from, to] = [step.from, step.to].map(|machine| snapshot.machines[machine].name.clone());
    [task.name.clone(), from, to, shape_in_words(&task.shape)].map(Cell::from)
}

/// The maximum number of applications that the report names as the reason why machines must stay
/// on.
const BLOCKING_MAX: usize = 4;

/// The maximum number of machines that the verdict lists by name.
const NAMED_MAX: usize = 8;

/// The maximum length, in characters, of a line that lists names.
const LINE_MAX: usize = 96;

/// Machines, each with the result of whether it can be drained.
type Group<'a> = Vec<(&'a Drainable, &'a Machine)>;

impl Emptied<'_> {
    /// One sentence about how many machines can be switched off.
    #[must_use]
    pub fn verdict(&self) -> String {
        let off = self.drained.freed.machines;
        if off == 0 && self.drained.most == 0 {
            return "No machine can be switched off now.".to_owned();
        }
        if off == 0 {
            let most = self.most();
            return format!("No machine was found that can be switched off; {most}.");
        }
        format!("{} {}", self.saving(), self.spare())
    }

    /// Returns the part of the verdict that says how many machines can be switched off, and how
    /// many task moves that takes.
    #[must_use]
    pub fn saving(&self) -> String {
        let idle = Some(self.idle())
            .filter(|idle| *idle > 0)
            .map_or("none".to_owned(), count);
        let moves = match self.drained.moves.len() {
            0 => "without any move".to_owned(),
            moves => format!(
                "after {}, {idle} without moves",
                counted(moves, "move", "moves")
            ),
        };
        format!(
            "{} of {} can be switched off {moves}; {}.",
            count(self.drained.freed.machines),
            counted(self.drained.machines.len(), "machine", "machines"),
            self.most()
        )
    }

    /// One sentence that names the first few machines that can be switched off.
    #[must_use]
    pub fn named(&self) -> String {
        let all = self.groups().into_iter().flat_map(|(_, all)| all);
        let names = all.map(|(_, one)| &one.name);
        let names = first_of(names, NAMED_MAX, |more| {
            format!(", and {} more", count(more))
        });
        format!("These nodes can go: {names}.")
    }

    /// How many machines can be switched off without moves.
    fn idle(&self) -> usize {
        let machines = self.drained.machines.iter();
        machines
            .filter(|one| one.together && one.tasks == 0)
            .count()
    }

    /// Describes the proven upper bound for the number of machines that any plan could drain.
    fn most(&self) -> String {
        match self.drained.most {
            most if most == self.drained.freed.machines => "no plan could free more".to_owned(),
            most => format!("no plan could free more than {}", count(most)),
        }
    }

    /// Words for what still runs on a machine that has no tasks to move: nothing, or only per-host
    /// daemons.
    fn nothing(&self) -> String {
        let daemons = Daemons::of(self.snapshot, &[]);
        match daemons.is_empty() {
            true => "nothing".to_owned(),
            false => format!("only {}", daemons.in_words()),
        }
    }

    /// One sentence about how many of the remaining machines could fail after the others were
    /// switched off.
    fn spare(&self) -> String {
        let left = self.drained.machines.len() - self.drained.freed.machines;
        let least = *self.drained.spare.start();
        let most = *self.drained.spare.end();
        let spare = match (least, most) {
            (least, _) if least == left => {
                return "Then any one of the others may fail.".to_owned();
            }
            (_, 0) => return "Then no other machine may fail: some task would wait.".to_owned(),
            (least, most) if least == most => format!("{} of the other", count(least)),
            (0, most) => format!("at most {} of the other", count(most)),
            (least, most) if most == left => format!("at least {} of the other", count(least)),
            (least, most) => format!("{} to {} of the other", count(least), count(most)),
        };
        let left = count(left);
        format!("Then {spare} {left} may fail, any one of them, and all tasks still have a place.")
    }

    /// The machines that can be switched off, grouped by rack. If the machines have no racks, they
    /// are grouped by zone.
    #[must_use]
    pub fn groups(&self) -> Vec<(String, Group<'_>)> {
        let all = self.drained.machines.iter().zip(&self.snapshot.machines);
        let off: Group<'_> = all.filter(|(one, _)| one.together).collect();
        let attribute = ["rack", "zone"].into_iter().find(|name| {
            off.iter()
                .any(|(_, machine)| machine.attributes.contains_key(*name))
        });
        let mut groups: BTreeMap<String, Group<'_>> = BTreeMap::new();
        for one in off {
            let group = match attribute {
                None => "all of them".to_owned(),
                Some(name) => {
                    let value = one.1.attributes.get(name);
                    value.map_or(format!("those without a {name}"), |v| format!("{name} {v}"))
                }
            };
            groups.entry(group).or_default().push(one);
        }
        groups.into_iter().collect()
    }

    /// The names of all machines that can be switched off, as lines for a terminal.
    #[must_use]
    pub fn lists(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let nothing = self.nothing();
        for (group, machines) in self.groups() {
            let idle = machines.iter().filter(|(one, _)| one.tasks == 0).count();
            let many = counted(machines.len(), "machine", "machines");
            lines.push(format!("{group}: {many}, {} run {nothing}", count(idle)));
            let mut line = String::from(" ");
            for (one, machine) in machines {
                let busy = if one.tasks > 0 { "*" } else { "" };
                let name = format!(" {}{busy}", machine.name);
                if line.len() + name.len() > LINE_MAX {
                    lines.push(std::mem::replace(&mut line, String::from(" ")));
                }
                line += &name;
            }
            lines.push(line);
        }
        if self.drained.moves.is_empty() {
            return lines;
        }
        lines.push("(* after its tasks were moved)".to_owned());
        lines.push(String::new());
        lines
    }

    /// A summary in a few sentences.
    #[must_use]
    pub fn summary(&self) -> Vec<String> {
        let machines = &self.drained.machines;
        let alone = machines.iter().filter(|one| one.alone);
        let freed = &self.drained.freed;
        let blocked = self.blocked();
        if freed.machines == 0 {
            return blocked;
        }
        let first = [
            format!(
                "Of {} with {}, {} can be switched off together, {} of which run {}. Each of {} \
                 could be switched off if all others stayed.",
                counted(machines.len(), "machine", "machines"),
                counted(self.snapshot.running.len(), "task", "tasks"),
                count(freed.machines),
                count(self.idle()),
                self.nothing(),
                count(alone.count())
            ),
            format!(
                "That takes {}{}, and frees {} cpus, {} GiB of memory and {} GPUs.",
                counted(self.drained.moves.len(), "move", "moves"),
                self.making_room(),
                number(freed.amounts.cpu_milli as f64 / 1000.0, 1),
                number(freed.amounts.memory_mib as f64 / 1024.0, 0),
                number(Dimension::Gpu.shown(freed.amounts.gpu_milli), 0)
            ),
        ];
        first.into_iter().chain(blocked).collect()
    }

    /// A phrase that counts the moves which do not empty a machine, but only free capacity for
    /// other moved tasks. Empty if there are no such moves.
    fn making_room(&self) -> String {
        let moves = self.drained.moves.iter();
        let stays = |step: &&Move| !self.drained.machines[step.from].together;
        match moves.filter(stays).count() {
            0 => String::new(),
            moves => format!(
                " ({} of them to free capacity on machines that stay on)",
                count(moves)
            ),
        }
    }

    /// The tasks that prevent their machines from being switched off, because they fit nowhere
    /// else.
    fn blocking(&self) -> impl Iterator<Item = &Task> {
        let machines = self.drained.machines.iter();
        let blocking = machines.filter_map(|one| one.blocked_by);
        blocking.map(|task| &self.snapshot.running[task].task)
    }

    /// Whether any machine must stay on because of a task of an application with constraints.
    #[must_use]
    pub fn is_blocked_by_constraints(&self) -> bool {
        let constraints = &self.snapshot.constraints;
        self.blocking()
            .any(|task| constraints.contains_key(&task.application))
    }

    /// Returns one sentence for each of the applications that prevent the most machines from being
    /// switched off. The sentence names the application's constraints.
    fn blocked(&self) -> Vec<String> {
        let mut machines: BTreeMap<&str, usize> = BTreeMap::new();
        for task in self.blocking() {
            let name = match &*task.application {
                "" => &task.name,
                application => application,
            };
            *machines.entry(name).or_insert(0) += 1;
        }
        let mut machines: Vec<(&str, usize)> = machines.into_iter().collect();
        machines.sort_by_key(|(_, machines)| std::cmp::Reverse(*machines));
        let sentence = |(application, machines): (&str, usize)| {
            let constraints = self.snapshot.constraints.get(application);
            let constraints = match constraints.filter(|all| !all.is_empty()) {
                None => String::new(),
                Some(all) => format!(" ({})", joined(all, ", ")),
            };
            format!(
                "{} on because a task of {application}{constraints} has no other place.",
                counted(machines, "machine stays", "machines stay")
            )
        };
        machines
            .into_iter()
            .take(BLOCKING_MAX)
            .map(sentence)
            .collect()
    }

    /// A table of the machines that can be switched off, by group.
    #[must_use]
    pub fn agents(&self) -> Table {
        let groups = self.groups();
        let all = groups
            .iter()
            .flat_map(|(group, all)| all.iter().map(move |one| (group, one)));
        let cpus = |machine: &Machine| Cell::number(machine.capacity.cpu_milli as f64 / 1000.0, 1);
        Columns::of(all)
            .with("where", |(group, _)| group.as_str())
            .with("machine", |(_, (_, machine))| machine.name.as_str())
            .with("tasks", |(_, (one, _))| one.tasks)
            .with("cost", |(_, (one, _))| one.cost)
            .with("cpus", |(_, (_, machine))| cpus(machine))
            .with("gpus", |(_, (_, machine))| machine.capacity.gpus)
            .table()
    }

    /// A table of the first `most` moves that drain these machines.
    #[must_use]
    pub fn moves(&self, most: usize) -> Table {
        let mut table = Table::new(&MOVE);
        for step in self.drained.moves.iter().take(most) {
            table.row(cells(self.snapshot, step));
        }
        table
    }

    /// A picture of how many machines must stay on, and how many can be switched off.
    fn picture(&self) -> Figure {
        let machines = &self.drained.machines;
        let idle = self.idle();
        let off = self.drained.freed.machines;
        let kinds = [
            "stay on",
            "off once their tasks are moved",
            "off now, nothing runs there",
        ];
        let values = [machines.len() - off, off - idle, idle];
        let bar = row("machines", values.map(|number| number as f64));
        let shape = stacks(
            &kinds,
            &[Tone::Neutral, Tone::Bad, Tone::Good],
            [bar].into_iter(),
        );
        let share = number(percent(off as f64, machines.len() as f64), 0);
        let reading = format!("{share} % of all machines can be switched off.");
        let labels = ["Machines that can be switched off together", "machines", ""];
        Figure::new("agents", reading, labels, shape)
    }

    /// Builds the report on which machines could be switched off, and where their tasks would move.
    #[must_use]
    pub fn report(&self) -> Report {
        let agents = self.agents();
        let moves = self.moves(usize::MAX);
        Report {
            title: "What could be switched off".to_owned(),
            summary: self.summary(),
            parts: vec![Part {
                heading: "Machines that can be switched off, and where their tasks go".to_owned(),
                figures: vec![self.picture()],
                tables: vec![agents.clone(), moves.clone()],
                ..Part::default()
            }],
            data: vec![("agents", agents), ("moves", moves)],
            ..Report::default()
        }
    }
}
