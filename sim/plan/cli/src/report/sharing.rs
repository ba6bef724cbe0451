//! Reports on the machines that services and batch work need, apart and together.

use super::words::{count, counted, number, percent};
use super::{Columns, Part, Report};
use serde_json::{Value, json};
use std::time::Duration;
use tepui_plan::sharing::{Arrangement, Comparison, Fleet, Kind, Options, Waits, Work};
use tepui_render::{Cell, Table};
use tepui_scenario::units::show_duration;

/// A comparison of separate clusters with a shared one.
#[derive(Clone, Copy, Debug)]
pub struct Shared<'a> {
    /// The services and the batch work.
    pub work: &'a Work,
    /// The conditions of the comparison.
    pub options: &'a Options,
    /// The machines that were found.
    pub comparison: &'a Comparison,
}

fn name(arrangement: Arrangement) -> &'static str {
    match arrangement {
        Arrangement::Services => "services alone",
        Arrangement::Batch => "batch work alone",
        Arrangement::Together => "shared",
        Arrangement::Preempting => "shared, with preemption",
    }
}

fn key(arrangement: Arrangement) -> &'static str {
    match arrangement {
        Arrangement::Services => "services",
        Arrangement::Batch => "batch",
        Arrangement::Together => "shared",
        Arrangement::Preempting => "shared_with_preemption",
    }
}

fn waits(fleet: &Fleet, kind: Kind) -> Option<&Waits> {
    if fleet.arrangement.includes(kind) {
        Some(fleet.replayed.waits(kind))
    } else {
        None
    }
}

fn limit(wait: Duration) -> String {
    if wait.is_zero() {
        "0s".to_owned()
    } else {
        show_duration(wait)
    }
}

/// Describes the work, and what counts as enough machines for it.
#[must_use]
pub fn baseline(work: &Work, options: &Options) -> String {
    let mut text = format!(
        "{} of services and {} of batch work.",
        counted(work.count(Kind::Service), "task", "tasks"),
        count(work.count(Kind::Batch)),
    );
    if work.has_times() {
        text += &format!(
            " In each cluster, services wait at most {} on average, and batch work {}.",
            limit(options.service_wait),
            limit(options.batch_wait)
        );
    } else {
        text += " The input has no times, so all of them run at once.";
    }
    if work.peak_tasks() > 0 {
        let more = counted(work.peak_tasks(), "more task", "more tasks");
        text += &format!(" At their peak, services have {more}, for which batch work may stop.");
    }
    text
}

impl Shared<'_> {
    /// How many machines sharing saves. It is negative if the shared cluster is larger.
    #[must_use]
    pub fn saved(&self) -> i64 {
        self.comparison.apart() as i64 - self.comparison.shared().machines as i64
    }

    /// The saving, in percent of the machines of both separate clusters.
    #[must_use]
    pub fn saved_percent(&self) -> f64 {
        percent(self.saved() as f64, self.comparison.apart() as f64)
    }

    /// The answer.
    #[must_use]
    pub fn verdict(&self) -> String {
        let machines = |arrangement| count(self.comparison.of(arrangement).machines);
        let shared = self.comparison.shared();
        let saving = match self.saved() {
            ..=0 => "Sharing saves no machine".to_owned(),
            saved => format!(
                "Sharing saves {} of {} machines ({} %)",
                count(saved),
                count(self.comparison.apart()),
                number(self.saved_percent(), 0)
            ),
        };
        let preemption = match shared.arrangement {
            Arrangement::Preempting => format!(
                "if batch work is preemptible, and {} if not",
                machines(Arrangement::Together)
            ),
            _ => "even without preemption".to_owned(),
        };
        format!(
            "{saving}. Apart, services need {} and batch work {}. Together they need {} \
             {preemption}.",
            machines(Arrangement::Services),
            machines(Arrangement::Batch),
            count(shared.machines),
        )
    }

    /// One row for each cluster.
    #[must_use]
    pub fn table(&self) -> Table {
        let all = &self.comparison.all;
        let mut columns = Columns::of(all)
            .with("cluster", |fleet| name(fleet.arrangement))
            .with("machines", |fleet| fleet.machines)
            .with("cpus", |fleet| fleet.amounts.cpu_milli / 1000)
            .with("memory GiB", |fleet| fleet.amounts.memory_mib / 1024);
        if all.iter().any(|fleet| fleet.amounts.gpu_milli > 0) {
            columns = columns.with("GPUs", |fleet| fleet.amounts.gpu_milli / 1000);
        }
        if self.work.has_times() {
            let mean = |fleet, kind| match waits(fleet, kind) {
                Some(waits) => Cell::number(waits.mean_s(), 1),
                None => Cell::from("-"),
            };
            columns = columns
                .with("services wait s", |fleet| mean(fleet, Kind::Service))
                .with("batch waits s", |fleet| mean(fleet, Kind::Batch));
        }
        columns
            .with("preemptions", |fleet| fleet.replayed.preemptions)
            .table()
    }

    /// The result for `--json`.
    #[must_use]
    pub fn json(&self) -> Value {
        let tenths = |value: f64| (value * 10.0).round() / 10.0;
        let of_waits = |waits: &Waits| {
            json!({
                "tasks": waits.tasks,
                "waited": waits.waited,
                "mean_s": tenths(waits.mean_s()),
                "longest_s": waits.longest_s,
            })
        };
        let mut clusters = json!({});
        for fleet in &self.comparison.all {
            clusters[key(fleet.arrangement)] = json!({
                "machines": fleet.machines,
                "cpu_milli": fleet.amounts.cpu_milli,
                "memory_mib": fleet.amounts.memory_mib,
                "gpus": fleet.amounts.gpu_milli / 1000,
                "service_waits": waits(fleet, Kind::Service).map(of_waits),
                "batch_waits": waits(fleet, Kind::Batch).map(of_waits),
                "preemptions": fleet.replayed.preemptions,
                "lost_s": fleet.replayed.lost_s,
            });
        }
        let shared = self.comparison.shared();
        json!({
            "apart": self.comparison.apart(),
            "shared": shared.machines,
            "saved": self.saved(),
            "saved_pct": tenths(self.saved_percent()),
            "needs_preemption": shared.arrangement == Arrangement::Preempting,
            "clusters": clusters,
        })
    }

    /// The page for `--html`, and the table for `--csv`.
    #[must_use]
    pub fn report(&self) -> Report {
        let text = format!(
            "Each cluster has the fewest machines that were found to be enough. {} places the \
             tasks, and the master's own code chooses the tasks to preempt.",
            self.options.policy
        );
        Report {
            title: "What sharing saves".to_owned(),
            parts: vec![Part {
                heading: "Apart and together".to_owned(),
                text: vec![text],
                tables: vec![self.table()],
                ..Part::default()
            }],
            data: vec![("sharing", self.table())],
            ..Report::default()
        }
    }
}
