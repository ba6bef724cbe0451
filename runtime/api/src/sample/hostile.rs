use super::{NOW, agents, ago, random::Random, tasks};
use crate::model::{Cluster, Event, EventKind, Role};
use crate::time::MINUTE;
use std::sync::Arc;

/// Names that a hostile task or framework could choose.
fn names() -> Vec<Arc<str>> {
    let mut names: Vec<Arc<str>> = [
        "<script>alert(1)</script>",
        "\"><img src=x onerror=alert(1)>",
        "' onmouseover='alert(1)",
        "{{ 7 * 7 }} </title></textarea>",
        "\u{202e}gnp.exe\u{202c}",
        "nul\0 bell\u{7} esc\u{1b}[31mred newline\nnext",
        "../../../../etc/passwd",
        "..",
        "javascript:alert(1)",
        "a?b#c&d=e%00 %2e%2e",
        "\u{5d0}\u{5d1}\u{5d2} 123 \u{645}\u{631}\u{62d}\u{628}\u{627}",
        "z\u{335}\u{327}\u{322}a\u{336}\u{321}l\u{337}g\u{338}o",
        " ",
        "-",
    ]
    .map(Arc::from)
    .into();
    names.push("W".repeat(1 << 20).into());
    names.push("\u{1f600}".repeat(100_000).into());
    names
}

/// Adds a few objects of every kind to the sample cluster. Every name that a task or framework can
/// choose is hostile, such as an extremely long string.
pub fn add(cluster: &mut Cluster) {
    let mut random = Random(7);
    agents::add(cluster, &mut random, 24, true);
    tasks::add(cluster, &mut random, 64, true);
    let names = names();
    let name = |index: usize| names[index % names.len()].clone();
    let agents: Vec<_> = cluster.agents().values().cloned().collect();
    for (index, mut agent) in agents.into_iter().enumerate() {
        agent.hostname = name(index);
        agent.attributes = [(name(index + 1), name(index + 2))].into();
        cluster.put_agent(agent);
    }
    let frameworks: Vec<_> = cluster.frameworks().values().cloned().collect();
    for (index, mut framework) in frameworks.into_iter().enumerate() {
        framework.name = name(index);
        framework.webui_url = "javascript:alert(document.cookie)//".into();
        framework.api = None;
        framework.roles = [name(index)].into();
        cluster.put_framework(framework);
    }
    let all: Vec<_> = cluster.tasks().iter().cloned().collect();
    for (index, mut task) in all.into_iter().enumerate() {
        cluster.remove_task(&task.framework_id, &task.id);
        task.id = if index < names.len() {
            name(index)
        } else {
            format!("task.{index}").into()
        };
        task.name = name(index + 3);
        task.role = name(index + 4);
        task.labels = [(name(index + 5), name(index + 6))].into();
        let mut statuses = task.statuses.to_vec();
        for status in &mut statuses {
            status.message = name(index + 7);
            status.reason = Some(name(index + 8));
        }
        task.statuses = statuses.into();
        cluster.put_task(task);
    }
    let plain = ["web", "db", "etl", "batch"].map(Arc::from);
    let roles = names.iter().chain(&plain).map(|name| Role {
        name: name.clone(),
        weight: f64::NAN,
        ..Role::default()
    });
    cluster.set_roles(roles);
    for (index, text) in names.iter().enumerate() {
        cluster.happened(Event {
            id: format!("2:{index}").into(),
            agent_id: Some(text.clone()),
            by: Some(text.clone()),
            ..Event::new(ago(index as u64 * MINUTE), EventKind::Task, text.clone())
        });
    }
    for text in &names {
        super::operations::add_hostile(cluster, text);
    }
    cluster.about.name = name(0);
    cluster.as_of = NOW;
}
