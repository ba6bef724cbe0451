//! Adds sample roles, offers, masters, maintenance windows and events to a sample cluster.

use super::{NOW, Size, ago};
use crate::model::{
    Amounts, Cluster, Event, EventKind, Limit, Machine, Master, Offer, Release, Role, Window,
};
use crate::time::{DAY, HOUR, MINUTE, Moment, SECOND};
use std::sync::Arc;

pub fn add_masters(cluster: &mut Cluster, size: Size) {
    let count = if size == Size::Empty || size == Size::One {
        1
    } else {
        3
    };
    cluster.about.quorum = tepui_core::ballot::quorum(count as usize) as u32;
    if count == 1 {
        cluster.about.here = Arc::from("1");
        cluster.about.leader = Some(Arc::from("1"));
    }
    for number in 1..=count {
        let leads = cluster.about.leader.as_deref() == Some(&number.to_string());
        let is_silent = size == Size::Small && number == 1;
        cluster.masters.push(Master {
            id: number.to_string().into(),
            hostname: format!("master-{number}").into(),
            address: format!("10.0.0.{number}:5050").into(),
            leads,
            votes: true,
            answers: !is_silent,
            position: if is_silent {
                470_012
            } else {
                481_211 - u64::from(number == 1) * 7
            },
            fsync_p99_ms: Some(0.3 + f64::from(number) / 10.0),
            disk_used: Some(0.41),
        });
    }
    // Simulate an upgrade in progress: the masters run a newer release than the agents.
    let release = |version: &str, commit: &str| Release {
        version: version.into(),
        commit: commit.into(),
        is_exposed: Some(false),
    };
    let old = release("0.1.0", "");
    let new = release("0.2.0", "5d1c0a9e47b2f3860c1de5a4b7f9023c6e8a1b4d");
    let masters = cluster
        .masters
        .iter()
        .map(|one| (one.address.clone(), new.clone()));
    let agents = cluster
        .agents()
        .values()
        .map(|one| (one.address.clone(), old.clone()));
    cluster.releases = masters.chain(agents).collect();
}

pub fn add(cluster: &mut Cluster, has_trouble: bool) {
    add_roles(cluster);
    add_offers(cluster, has_trouble);
    add_maintenance(cluster);
    add_events(cluster, has_trouble);
}

pub fn add_roles(cluster: &mut Cluster) {
    let mut roles: Vec<Role> = Vec::new();
    for (turn, (name, weight)) in [
        ("db", 2.0),
        ("web", 1.0),
        ("web/shop", 1.0),
        ("etl", 1.0),
        ("batch", 1.0),
        ("*", 1.0),
    ]
    .into_iter()
    .enumerate()
    {
        let frameworks = cluster.frameworks().values();
        let theirs: Arc<[Arc<str>]> = frameworks
            .filter(|framework| framework.roles.iter().any(|r| &**r == name))
            .map(|framework| framework.id.clone())
            .collect();
        let mut allocated = Amounts::ZERO;
        for id in theirs.iter() {
            allocated += cluster.tally(id).used;
        }
        let has = allocated.cpus as f64 / 1000.0;
        roles.push(Role {
            name: name.into(),
            weight,
            guarantee: if name == "db" {
                Amounts::new((has * 1.2).ceil(), 0.0, 0.0, 0.0)
            } else {
                Amounts::ZERO
            },
            limit: Limit {
                cpus: (name == "web").then_some((has + 1.0).floor()),
                ..Limit::default()
            },
            consumed: allocated,
            allocated,
            offered: Amounts::ZERO,
            reserved: Amounts::ZERO,
            turn: (!theirs.is_empty()).then_some(turn as u32 + 1),
            frameworks: theirs,
            preemptible: false,
        });
    }
    cluster.set_roles(roles);
}

fn add_offers(cluster: &mut Cluster, has_trouble: bool) {
    let Some(framework) = cluster.frameworks().keys().nth(2).cloned() else {
        return;
    };
    let agents: Vec<_> = cluster
        .agents()
        .values()
        .skip(2)
        .step_by(5)
        .take(40)
        .cloned()
        .collect();
    for (number, mut agent) in agents.into_iter().enumerate() {
        let age = if has_trouble && number < 3 {
            6 * MINUTE
        } else {
            2 * SECOND
        };
        let resources = agent.free;
        if resources.is_zero() {
            continue;
        }
        agent.free = Amounts::ZERO;
        cluster.put_offer(Offer {
            id: format!("d3f1-O{number}").into(),
            framework_id: framework.clone(),
            agent_id: agent.id.clone(),
            role: "db".into(),
            resources,
            since: ago(age),
        });
        cluster.put_agent(agent);
    }
}

fn add_maintenance(cluster: &mut Cluster) {
    let machine = |number: usize, is_down: bool| {
        let agent = cluster
            .agents()
            .values()
            .find(|a| *a.hostname == format!("agent-{number:04}"));
        Machine {
            hostname: format!("agent-{number:04}").into(),
            ip: format!("10.0.0.{number}").into(),
            agent_id: agent.map(|agent| agent.id.clone()),
            is_down,
            accepted: 1,
            declined: u32::from(number.is_multiple_of(2)),
        }
    };
    let hour = NOW.0 / HOUR * HOUR;
    let windows = [
        Window {
            from: Moment(hour - 2 * HOUR),
            until: Some(Moment(hour + 2 * HOUR)),
            machines: [machine(20, true)].into(),
        },
        Window {
            from: Moment(hour + DAY),
            until: Some(Moment(hour + DAY + 4 * HOUR)),
            machines: [machine(15, false), machine(16, false), machine(17, false)].into(),
        },
    ];
    cluster.maintenance = windows.into();
}

fn add_events(cluster: &mut Cluster, has_trouble: bool) {
    let agent = |number: usize| cluster.agents().keys().nth(number).cloned();
    let agents = [agent(3), agent(4), agent(5)];
    let framework = cluster.frameworks().keys().nth(1).cloned();
    let mut number = 48_000;
    let mut event = |age, kind, text: &str| {
        number += 1;
        Event {
            id: format!("2:{number}").into(),
            ..Event::new(ago(age), kind, text)
        }
    };
    let elected = "master 2 leads: 1 lost its quorum";
    let mut events = vec![
        event(9 * DAY, EventKind::Master, elected),
        event(8 * DAY, EventKind::Framework, "marathon subscribed"),
        event(8 * DAY, EventKind::Framework, "cassandra subscribed"),
        event(
            3 * HOUR,
            EventKind::Operator,
            "drains agent-0007 with 30 min of grace",
        ),
    ];
    events[3].by = Some("ana".into());
    if has_trouble {
        events.push(Event {
            framework_id: framework,
            ..event(
                5 * MINUTE,
                EventKind::Framework,
                "the scheduler of spark disconnected",
            )
        });
        for (id, host) in agents
            .into_iter()
            .zip(["agent-0012", "agent-0013", "agent-0014"])
        {
            let text = format!("{host} is unreachable, with 12 tasks");
            let event = event(4 * MINUTE, EventKind::Agent, &text);
            events.push(Event {
                agent_id: id,
                ..event
            });
        }
    }
    events.into_iter().for_each(|event| cluster.happened(event));
}
