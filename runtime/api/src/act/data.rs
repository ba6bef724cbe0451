//! Previews how marking agents gone affects the apps with volumes on them. It queries the
//! schedulers, because the masters may have no record of a lost agent's tasks.

use super::operations::stored::Stored;
use super::{Act, Preview};
use crate::query::start;
use crate::schedulers::storage::{Listed, Volume};

/// The maximum number of volumes listed for one scheduler.
const NAMED: usize = 10;

/// Adds the effects on the volumes of all schedulers to a preview.
pub(crate) fn add_effects(all: &[Stored], act: &Act, preview: &mut Preview) {
    let Some(agents) = act.gone_agents() else {
        return;
    };
    for stored in all {
        match &stored.volumes {
            Some(listed) => preview.effects.extend(effects(listed, agents)),
            None => preview.effects.push(format!(
                "Warning: the scheduler {} has not listed its volumes. An instance with a volume \
                 there waits until you run `tepui volumes restore` or `tepui volumes set-aside`.",
                start(&stored.scheduler, 80)
            )),
        }
    }
}

fn effects(all: &Listed, agents: &[String]) -> Vec<String> {
    let is_affected = |one: &&Volume| {
        agents.contains(&one.agent_id) && ["used", "idle"].contains(&one.state.as_str())
    };
    let volumes = all.volumes.iter().chain(&all.named_volumes);
    let affected: Vec<&Volume> = volumes.filter(is_affected).collect();
    let mut effects = Vec::new();
    for volume in affected.iter().take(NAMED) {
        let app = start(volume.owner(), 100);
        effects.push(if volume.name.is_some() {
            format!(
                "Warning: the volume {app} is there. Its apps and jobs wait until the host \
                 returns, or until you run `tepui volumes restore` or `tepui volumes set-aside`."
            )
        } else {
            format!(
                "Warning: {app} has its data there, and waits until the host returns, or until you \
                 run `tepui volumes restore` or `tepui volumes set-aside`."
            )
        });
    }
    if affected.len() > NAMED {
        let more = affected.len() - NAMED;
        effects.push(format!(
            "{more} more volumes are there: see `tepui volumes`."
        ));
    }
    if !affected.is_empty() {
        effects.push("No volume is deleted. If the host returns, it still has them.".to_string());
    }
    effects
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn volumes(listed: Value) -> Listed {
        serde_json::from_value(listed).unwrap()
    }

    #[test]
    fn an_instance_waits_for_its_volume_whatever_the_keep_time() {
        let first_effect = |keep: u32, state: &str| {
            let volume = json!({ "app_id": "/db", "agent_id": "S1", "state": state });
            let all = json!({ "keep_seconds": keep, "volumes": [volume] });
            let all = volumes(all);
            assert_eq!(effects(&all, &["S2".to_string()]), [""; 0]);
            effects(&all, &["S1".to_string()]).remove(0)
        };
        assert!(first_effect(0, "used").contains("waits until the host returns"));
        assert!(first_effect(0, "idle").contains("waits until the host returns"));
        assert!(first_effect(60, "used").contains("waits until the host returns"));
    }

    #[test]
    fn a_named_volume_waits_even_without_keep_volumes() {
        let volume = json!({ "name": "/shop/data", "agent_id": "S1", "state": "used" });
        let all = json!({ "keep_seconds": 0, "named_volumes": [volume] });
        let effects = effects(&volumes(all), &["S1".to_string()]);
        assert!(effects[0].contains("/shop/data is there. Its apps and jobs wait"));
    }
}
