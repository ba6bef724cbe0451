//! Plans the drains, rebalances and removals of a scenario with the code that the commands use, on
//! an export of the simulated cluster.

use std::time::Duration;
use tepui_apps::PathId;
use tepui_core::ids::AgentId;
use tepui_core::message::hosts::{DrainMethod, PlannedMove, RemovalOrder};
use tepui_export::{Everything, Export, Framework};
use tepui_packing::procedures::{HostAgent, NoRebalance, Obstacle, Removal, Survey};
use tepui_sim::framework::{HostPlanner, NoPlan, Planning};
use tepui_snapshot::Source;

pub(crate) const PLANNER: HostPlanner = HostPlanner {
    routed_first,
    rebalance,
    removal,
};

fn survey(planning: Planning<'_>) -> Result<Survey, NoPlan> {
    let unusable = |why: &dyn ToString| NoPlan(why.to_string());
    let mut source = Source::of(planning.master).expect("the master leads");
    if let Some(name) = planning.apps {
        source = source.with_apps_named(name);
    }
    let export = source.export(planning.now, &Everything);
    let mut export = export.map_err(|why| unusable(&why))?;
    // A simulated scheduler gets its secrets from the scenario, and not from the master.
    let mut secrets = Vec::new();
    for apps in export.frameworks.iter().filter_map(Framework::apps) {
        let services = apps.restore(planning.now).map_err(|why| unusable(&why))?;
        for view in services.apps(&PathId::root()) {
            let names = view.definition.app.secret_names().into_iter();
            secrets.extend(names.map(|name| (name.to_owned(), 1)));
        }
    }
    export.secrets = export.secrets.with_more(secrets);
    Survey::of(export).map_err(|why| unusable(&why))
}

fn routed_first(planning: Planning<'_>, agents: &[AgentId]) -> DrainMethod {
    match survey(planning) {
        Ok(survey) => survey.routed_first(agents),
        // As with the command, every app then gets the full time.
        Err(_) => DrainMethod::RoutedFirst {
            without_capacity: Vec::new(),
        },
    }
}

fn absent(scheduler: &str) -> NoPlan {
    NoPlan(format!("the scheduler {scheduler} is not connected"))
}

fn rebalance(planning: Planning<'_>) -> Result<Vec<PlannedMove>, NoPlan> {
    match survey(planning)?.rebalance(None) {
        Ok(plan) => Ok(plan.moves),
        Err(NoRebalance::AbsentScheduler(name)) => Err(absent(&name)),
        Err(other) => unreachable!("{other:?} is about an app, and none was named"),
    }
}

fn host_agent(survey: &Survey, id: &AgentId) -> HostAgent {
    let export: &Export = &survey.export;
    let agent = export.agents.get(id);
    let kept = agent.into_iter().flat_map(|agent| &agent.kept);
    let volumes = kept.filter_map(|item| item.kind.volume());
    let mut tasks = export.frameworks.iter().flat_map(|one| &one.tasks);
    HostAgent {
        id: id.clone(),
        is_running: export.answers(id),
        has_tasks_to_move: survey.is_serving(id) && tasks.any(|task| task.agent_id == *id),
        has_maintenance: agent.is_some_and(|agent| {
            let info = &agent.info;
            export
                .operator
                .machine_of(&info.hostname, &info.ip)
                .is_some()
        }),
        volumes: volumes.map(|volume| volume.id.to_string()).collect(),
    }
}

fn removal(planning: Planning<'_>, order: &RemovalOrder) -> Result<RemovalOrder, NoPlan> {
    let survey = survey(planning)?;
    let ids = order.drain.agents.iter().chain(&order.lost);
    let agents = Vec::from_iter(ids.map(|id| host_agent(&survey, id)));
    let removal = Removal {
        name: &order.name,
        host: order.host,
        is_replaced: order.is_replaced,
        agents: &agents,
        // The leader checks the quorum again before it removes a master.
        other_masters: None,
        force: false,
        timeout: match order.drain.method {
            DrainMethod::StartFirst { moves_timeout } => moves_timeout,
            DrainMethod::Immediate | DrainMethod::RoutedFirst { .. } => Duration::ZERO,
        },
    };
    let why = match removal.decide(&survey.outlook(&removal.evacuated())) {
        Ok((decided, _)) => return Ok(decided),
        Err(Obstacle::AbsentScheduler(name)) => return Err(absent(&name)),
        Err(Obstacle::NoQuorum(_)) => "the other masters would have no quorum",
        Err(Obstacle::Maintenance) => "the host has planned maintenance",
        Err(Obstacle::Volumes(_)) => "the host has volumes: move them first",
        Err(Obstacle::NoCapacity) => "its tasks do not fit on the other hosts",
    };
    Err(NoPlan(why.into()))
}
