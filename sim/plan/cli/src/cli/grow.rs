//! `tepui plan grow`

use super::outputs::{Outputs, quoted};
use super::session::{Answer, Done, Session};
use super::source::{Filling, Needs, Source, warnings};
use super::steps;
use crate::report::grow::Grown;
use crate::report::{Headline, Step};
use crate::yaml::{read_growth, read_types};
use clap::Args;
use serde_json::{Map, Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use tepui_core::placement::{Dimension, Measure, Policy};
use tepui_plan::PlanError;
use tepui_plan::cluster::roles::ANY;
use tepui_plan::cluster::{ModelNames, Snapshot, Sums, Workload, shape_in_words, some_of};
use tepui_plan::fit::demands;
use tepui_plan::grow::{
    AfterMoves, Arrange, Best, Headroom, Located, MachineType, Moment, Plan, Point, Question,
    after_moves, best, exchange, price_of, room_for_daemons,
};
use tepui_plan::input::{Given, Platform, Wanted};
use tepui_plan::place::usual_policies;
use tepui_plan_readers::ARCHITECTURE;
use tepui_render::{say, say_part};

#[derive(Debug, Args)]
#[command(
    after_help = "A file of types:\n\n  types:\n  - {name: small, cpus: 16, mem: 65536, \
    price: 0.8}\n  - {name: gpu8, cpus: 96, mem: 786432, gpus: 8, model: V100M32, price: 24, \
    max: 40}\n\nor the same names as columns of comma-separated values (types.csv). What is there \
    already (--nodes) costs nothing; if it has prices, a cheaper fleet is suggested too. Without \
    --policy, the best of several policies counts.\n\nExit status: 0 a mix was found, \
    1 bad flags or input, 2 some tasks have no place, whatever is bought."
)]
pub(super) struct Grow {
    #[command(flatten)]
    pub(super) input: Source,
    /// The file with the machine types that can be bought: name, cpus, mem (MiB), disk (MiB),
    /// ports, gpus, model, price, max.
    #[arg(long, value_name = "FILE")]
    types: PathBuf,
    #[command(flatten)]
    filling: Filling,
    /// How the workload grows: `0%,20%,100%`, or a file of comma-separated values with the columns
    /// when and factor. Machines that were bought are kept.
    #[arg(long, value_name = "LIST|FILE", default_value = "0%")]
    growth: String,
    /// How much of each resource must stay free, in percent of all machines' total.
    #[arg(long, value_name = "PERCENT", default_value_t = 0,
          value_parser = clap::value_parser!(i64).range(0..=99))]
    headroom: i64,
    /// Keep capacity free for more tasks of this shape: `cpus=8,mem=65536,count=10`, with the same
    /// keys as in `plan fit --shape`. May be given more than once: all shapes must then fit
    /// together.
    #[arg(long, value_name = "SHAPE")]
    headroom_shape: Vec<Wanted>,
    #[command(flatten)]
    pub(super) outputs: Outputs,
}

/// The default search budget is a number of steps per machine. The tuple holds that number, and the
/// minimum and maximum to which the machine count is clamped before the two are multiplied.
const STEPS: (u64, u64, u64) = (160_000, 900, 5_000);

pub(super) fn run(arguments: &Grow, session: &Session<'_>) -> Done {
    let input = &arguments.input;
    let filling = &arguments.filling;
    let budget = &session.budget;
    let grows = arguments.growth != "0%" || arguments.headroom > 0;
    let needs = Needs::Purchase { grows };
    let mut given = input.given_for(needs, session.ask, filling.policy)?;
    // Place all arrivals together, on existing and purchased machines. Placing some of them before
    // the purchase would waste capacity.
    let pending = input.coming(&given, filling)?;
    let mut snapshot = given.snapshot.clone();
    let workload = given.workload();
    let mut types = read_types(
        &arguments.types,
        &mut snapshot,
        given.platform,
        &mut given.warnings,
    )?;
    if given.platform == Platform::Kubernetes {
        given.warnings.extend(as_nodes(&mut types, &snapshot));
    }
    (snapshot.machines.iter_mut()).for_each(|one| one.price_milli = price_of(one, &types));
    let headroom = arguments.headroom(&given, &mut snapshot)?;
    let moments: Vec<Moment> = read_growth(&arguments.growth)?;
    // Include the types that can be bought: they may have GPUs, models and attributes that no
    // existing machine has.
    let mut all = snapshot.clone();
    all.machines.extend(types.iter().map(MachineType::machine));
    let models = all.machines.iter().map(|one| one.capacity.model);
    let located = Located::new(&snapshot, &pending, &types);
    let question = Question {
        snapshot: &snapshot,
        pending: &pending,
        types: &located.types,
        headroom: &headroom,
        policy: Policy::FirstFit,
        seed: filling.seed,
        measure: &Measure::new(workload.measure().classes(), models),
        budget,
    };
    let size = snapshot.machines.len().max(pending.len() / 10) as u64;
    budget.by_default(STEPS.0 * size.clamp(STEPS.1, STEPS.2));
    budget.tell("looking for a first mix");
    let (mut grown, better) = arguments.search(&question, all.has_gpus(), &moments, &types);
    grown.places = located.add_up(&types, &mut grown.best);
    let others = grown
        .daemons
        .iter_mut()
        .map(|(after, _)| after)
        .chain(grown.exchange.iter_mut().map(|one| &mut one.after));
    (others.chain(&mut grown.moved)).for_each(|after| located.add_up_moved(&types, after));
    let next = better.iter().map(|one| arguments.other_policy(one));
    session.answer(Answer {
        headline: Headline {
            verdict: grown.verdict(),
            baseline: grown.baseline(),
            notes: warnings(&given, &all),
            next: next.chain(arguments.next(&grown, &workload)).collect(),
        },
        fits: grown.failed.is_none() && grown.best.plan.left_out.is_empty(),
        inputs: &|| input.described(&workload, &given.notes),
        report: &|| grown.report(),
        json: &|| vec![answer(&grown)],
        details: &|| {
            grown.summary().iter().for_each(|text| say::sentence(text));
            (grown.tables().iter()).for_each(|table| say_part!("{}", table.plain()));
        },
    })
}

/// Adjusts types to match the Kubernetes nodes that they become: adds the type label, and uses the
/// allocatable resources of an existing node of that type. Returns a note about types without such
/// a node.
fn as_nodes(types: &mut [MachineType], snapshot: &Snapshot) -> Option<String> {
    let mut unknown = Vec::new();
    for kind in types {
        let name = kind.name.clone();
        let label = kind.attributes.entry("type".to_owned()).or_insert(name);
        let mut nodes = snapshot.machines.iter();
        let node = nodes.find(|one| one.attributes.get("type") == Some(label));
        let mut machine = kind.machine();
        if let Some(node) = node {
            let has = &node.capacity;
            let own = &mut machine.capacity;
            own.cpu_milli = own.cpu_milli.min(has.cpu_milli);
            own.memory_mib = own.memory_mib.min(has.memory_mib);
            own.ports = has.ports;
            if let Some(arch) = node.attributes.get(ARCHITECTURE) {
                (kind.attributes.entry(ARCHITECTURE.to_owned())).or_insert_with(|| arch.clone());
            }
        } else {
            unknown.push(kind.name.as_str());
        }
        Platform::Kubernetes.equip(&mut machine);
        kind.capacity = machine.capacity;
    }
    (!unknown.is_empty()).then(|| {
        format!(
            "no node is of the type {}. Such a type counts as wholly allocatable, and as meeting \
             the selectors that all nodes meet: list what the kubelet leaves, and its \
             `attributes`.",
            some_of(&unknown)
        )
    })
}

impl Grow {
    /// Computes all results. If another policy than the one that the user chose gives a better
    /// plan, that plan is returned too.
    fn search<'a>(
        &self,
        question: &Question<'_>,
        has_gpus: bool,
        moments: &[Moment],
        types: &'a [MachineType],
    ) -> (Grown<'a>, Option<Best>) {
        let orders = match self.input.has_order() {
            true => &[Arrange::AsGiven][..],
            false => &Arrange::ALL,
        };
        let mut others = usual_policies(has_gpus);
        let asked = self.filling.policies(has_gpus);
        others.retain(|policy| !asked.contains(policy));
        let found = best(question, &asked, orders, moments);
        let rank = found.as_ref().map_or((usize::MAX, i64::MAX), Best::rank);
        let should_continue = || !question.budget.has_ended();
        let better = !others.is_empty() && rank != (0, 0) && should_continue();
        let better = better.then(|| best(question, &others, orders, moments).ok());
        let mut grown = Grown {
            machines: question.snapshot.machines.len(),
            running: question.snapshot.running.len(),
            pending: question.pending.len(),
            failed: found.as_ref().err().cloned(),
            best: found.unwrap_or_else(|_| Best {
                policy: asked[0],
                plan: Plan::default(),
            }),
            types,
            places: None,
            moved: Vec::new(),
            daemons: None,
            exchange: None,
        };
        match rank {
            // Skip the search for cheaper plans that move tasks or exchange machines if the plan
            // failed. Also skip it if the user gave `--order`, because each task must then stay
            // where the policy puts it.
            _ if self.input.has_order() || grown.failed.is_some() => {}
            (0, price) => {
                if price > 0 && should_continue() {
                    grown.moved = after_moves(question, grown.best.policy, moments, price);
                }
                grown.exchange = exchange(question, &asked, moments, price);
            }
            _ => grown.daemons = room_for_daemons(question, &asked, moments),
        }
        (grown, better.flatten().filter(|one| one.rank() < rank))
    }

    /// Returns a suggestion to run the user's command again with the policy of the `better` plan.
    fn other_policy(&self, better: &Best) -> Step {
        let filling = Filling {
            policy: Some(better.policy),
            ..self.filling
        };
        let what = match better.rank() {
            (0, 0) => "There is nothing to buy with another policy",
            (0, _) => "Less has to be bought with another policy",
            _ => "More tasks have a place with another policy",
        };
        Step::new(what, self.command(&filling, self.headroom))
    }

    /// This command's command line, with other flags for placing arrivals (`filling`) and another
    /// headroom percentage.
    fn command(&self, filling: &Filling, headroom: i64) -> String {
        let mut command = self.input.command("grow", Some(filling));
        let mut add = |flag: &str, value: &str| command += &format!(" {flag} {}", quoted(value));
        add("--types", &self.types.display().to_string());
        if self.growth != "0%" {
            add("--growth", &self.growth);
        }
        if headroom > 0 {
            add("--headroom", &headroom.to_string());
        }
        for shape in &self.headroom_shape {
            add("--headroom-shape", &shape.flag_with_count());
        }
        command
    }

    /// Suggests what to do after the purchase, or about the tasks without a place.
    fn next(&self, grown: &Grown<'_>, workload: &Workload) -> Option<Step> {
        let is_complete = grown.failed.is_none() && grown.best.plan.left_out.is_empty();
        if is_complete && self.headroom == 0 {
            return Some(Step::new(
                "Leave a tenth of everything free, for tasks that come in a worse order",
                self.command(&self.filling, 10),
            ));
        }
        // The other subcommands need existing machines, so suggest one only if the cluster has any.
        (grown.machines > 0).then(|| self.examine(grown, workload))
    }

    /// Suggests a command that examines the existing machines.
    fn examine(&self, grown: &Grown<'_>, workload: &Workload) -> Step {
        let filling = Filling {
            policy: Some(grown.best.policy),
            ..self.filling
        };
        let fit = self.input.command("fit", Some(&filling));
        if let Some(one) = grown.best.plan.left_out.first() {
            let wanted = Wanted {
                shape: one.shape,
                models: workload.models_text(one.shape.models),
                role: Arc::clone(&one.of.0),
                application: Arc::clone(&one.of.1),
                constraints: Vec::new(),
                count: Some(one.tasks as i64),
            };
            let shape = quoted(&wanted.flag_with_count());
            return Step::new(
                format!("See what keeps {} off each machine", one.example),
                format!("{fit} --shape {shape}"),
            );
        }
        if grown.failed.is_some() {
            return Step::new("See what is blocking on the existing machines", fit);
        }
        steps::lose_any("the cluster as it is", &self.input, &filling)
    }

    /// The capacity that `--headroom` and `--headroom-shape` keep free. The constraints of the
    /// shapes are added to the snapshot.
    fn headroom(&self, given: &Given, snapshot: &mut Snapshot) -> Result<Headroom, PlanError> {
        let mut models = ModelNames(std::mem::take(&mut snapshot.models));
        let shapes: Vec<Wanted> = self
            .headroom_shape
            .iter()
            .map(|one| given.adapted(one))
            .collect();
        let demands = demands(snapshot, &shapes, ANY, &mut models)
            .map_err(|why| PlanError::Mismatch(format!("--headroom-shape: {why}")));
        snapshot.models = models.0;
        let counts = shapes
            .iter()
            .map(|wanted| wanted.count.unwrap_or(1))
            .map(|count| usize::try_from(count).unwrap_or(0));
        Ok(Headroom {
            percent: self.headroom,
            shapes: demands?.into_iter().zip(counts).collect(),
        })
    }
}

fn answer(grown: &Grown<'_>) -> Value {
    let Best { policy, plan } = &grown.best;
    let points = plan.points.iter().map(|point| line(point, grown.types));
    let after_moves = grown.moved.iter().map(|one| after(one, grown.types));
    let left_out = plan.left_out.iter().map(|one| {
        json!({
            "tasks": one.tasks,
            "example": one.example,
            "shape": shape_in_words(&one.shape),
            "why": one.why,
            "helps": one.helps,
        })
    });
    let daemons = grown.daemons.as_ref().map(|(room, left)| {
        let mut object = after(room, grown.types);
        object["without_place"] = json!(left);
        object
    });
    let exchange = grown.exchange.as_ref().map(|one| {
        let mut object = after(&one.after, grown.types);
        object["give_back"] = json!(one.give_back);
        object["fleet_price"] = json!(price(one.fleet_milli));
        object["saving"] = json!(price(one.before_milli - one.fleet_milli));
        object
    });
    json!({
        "room_for_daemons": daemons,
        "exchange": exchange,
        "policy": policy.to_string(),
        "machines": grown.machines,
        "running": grown.running,
        "pending": grown.pending,
        "points": points.collect::<Vec<Value>>(),
        "places": grown.places,
        "price_at_once": plan.at_once_milli.map(price),
        "left_out": left_out.collect::<Vec<Value>>(),
        "after_moves": after_moves.collect::<Vec<Value>>(),
    })
}

fn after(after: &AfterMoves, types: &[MachineType]) -> Value {
    let moves = after.moves.iter().map(|one| {
        json!({ "task": one.task, "from": one.from, "to": one.to, "stops_first": one.stops_first })
    });
    json!({
        "mix": mix(&after.mix, types),
        "price": price(after.price_milli),
        "bound": price(after.bound_milli),
        "places": after.places,
        "moves": moves.collect::<Vec<Value>>(),
    })
}

fn mix(mix: &[usize], types: &[MachineType]) -> Map<String, Value> {
    let mix = types.iter().zip(mix);
    mix.map(|(kind, count)| (kind.name.clone(), json!(count)))
        .collect()
}

fn price(milli: i64) -> f64 {
    milli as f64 / 1000.0
}

pub(super) fn sums(sums: &Sums) -> Value {
    json!({
        "cpus": sums.amounts.cpu_milli as f64 / 1000.0,
        "mem": sums.amounts.memory_mib,
        "disk": sums.amounts.disk_mib,
        "ports": sums.amounts.ports,
        "gpus": Dimension::Gpu.shown(sums.amounts.gpu_milli),
    })
}

fn line(point: &Point, types: &[MachineType]) -> Value {
    let kinds = point.kinds.iter().map(|(demand, tasks)| {
        json!({
            "role": &*demand.role,
            "application": &*demand.application,
            "shape": shape_in_words(&demand.shape),
            "tasks": tasks,
        })
    });
    json!({
        "when": point.moment.when,
        "factor": point.moment.factor_milli as f64 / 1000.0,
        "tasks": point.tasks,
        "kinds": kinds.collect::<Vec<Value>>(),
        "mix": mix(&point.mix, types),
        "price": price(point.price_milli),
        "bound": price(point.bound_milli),
        "gap_pct": point.gap_percent(),
        "bound_by": point.because.map(|because| because.to_string()),
        "capacity": sums(&point.capacity),
        "free": sums(&point.free),
    })
}
