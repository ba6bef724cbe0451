use super::{Button, Frame, Listing, html, listed, page};
use crate::html as h;
use askama::Template;
use tepui_api::model::{AgentState, Amounts};
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::cluster;
use tepui_api::view::{self, AgentDetail, AgentRow, List, Map};
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "agents.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    view: &'a List<AgentRow>,
    list: Listing<'a>,
    map: &'a Map,
    states: Vec<(AgentState, u32)>,
    /// Whether an app scheduler has tasks, which a rebalance could move.
    has_apps: bool,
}

#[derive(Template)]
#[template(path = "agent.html")]
struct Page<'a> {
    frame: Frame<'a>,
    view: &'a AgentDetail,
    buttons: Vec<Button>,
}

impl Page<'_> {
    /// The resources that roles have reserved on the agent.
    fn reserved(&self) -> Amounts {
        let mut sum = Amounts::ZERO;
        self.view
            .reserved
            .iter()
            .for_each(|(_, amounts)| sum += *amounts);
        sum
    }
}

/// Shows the agents that match the filter, and the cluster map.
pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    let cluster = context.cluster;
    let found = view::agents(cluster, context.asked(), context.request.now);
    listed(context, found, "agents", "agent", |status, view, list| {
        let map = view::map_in_page(cluster, context.parameters.get("group"));
        let states = AgentState::ALL
            .map(|state| (state, cluster.count_agents(|s| s == state)))
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .collect();
        let frame = Frame::new(context, "agents", "Agents");
        html(
            status,
            &ListPage {
                frame,
                view,
                list,
                map: &map,
                states,
                has_apps: tepui_api::risks::schedulers(cluster).next().is_some(),
            },
        )
    })
}

/// Shows the details of one agent.
pub fn one(context: &Context<'_>) -> Result<Response, Stop> {
    let id = context.name(0);
    let view = cluster::agent(context)?;
    let object = Object::Agent(id.to_string());
    let button = |label, verb, act| {
        Button::of_act(context, label, verb, &object, &[("do", act), ("agent", id)])
    };
    let mut buttons = match view.row.state {
        AgentState::InUse | AgentState::DiskFull | AgentState::Unlisted => vec![
            button("Drain…", Verb::DrainAgents, "start-drain"),
            button("Deactivate…", Verb::DeactivateAgents, "deactivate"),
        ],
        // A drain that has timed out or was interrupted leaves the agent deactivated.
        AgentState::Deactivated => vec![
            button("Drain…", Verb::DrainAgents, "start-drain"),
            button("Reactivate…", Verb::ReactivateAgents, "reactivate"),
        ],
        AgentState::Drained => {
            vec![button("Reactivate…", Verb::ReactivateAgents, "reactivate")]
        }
        _ => Vec::new(),
    };
    if view.row.state != AgentState::Gone {
        buttons.push(button("Mark gone…", Verb::MarkAgentsGone, "mark-gone"));
    }
    if let Some(host) = &view.row.host_id
        && view.row.state != AgentState::Gone
    {
        for (label, act) in [
            ("Replace host…", "replace-host"),
            ("Remove host…", "remove-host"),
        ] {
            let parameters = [("do", act), ("host", host.as_str())];
            buttons.push(Button::of_act(
                context,
                label,
                Verb::Administer,
                &Object::All,
                &parameters,
            ));
        }
    }
    let name = view.row.shown();
    let frame = Frame::new(context, "agents", if name.is_empty() { id } else { name });
    let frame = frame.below("Agents", h::link::to(&["agents"]));
    page(&Page {
        frame,
        view: &view,
        buttons,
    })
}
