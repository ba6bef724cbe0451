//! Builds the description of one task's resources that the web UI passes to the allocator in a
//! query.

use std::sync::Arc;
use tepui_api::model::{Amounts, Task};
use tepui_core::allocator::Wanted;
use tepui_core::resources::{Quantities, Resources, Role, written};

const EXAMPLE: &str = "write for example cpus=1,mem=2g,gpus=1,model=A100,ports=80|443";

/// Builds a request for the same resources that `task` has.
pub fn like(task: &Task) -> Wanted {
    let Amounts {
        cpus,
        gpus,
        mem,
        disk,
    } = task.resources;
    let mut amounts = Quantities::default();
    for (name, milli) in [("cpus", cpus), ("gpus", gpus), ("mem", mem), ("disk", disk)] {
        if milli > 0 {
            amounts.add_milli(&Arc::from(name), milli);
        }
    }
    Wanted {
        amounts,
        more_ports: task.ports.len() as u64,
        ..Wanted::default()
    }
}

/// Parses resources in Mesos' text format, such as `cpus:1;mem:2048`.
pub(crate) fn of_resources(text: &str) -> Result<Wanted, String> {
    let resources = Resources::parse(text, &Role::any()).map_err(|error| format!("{error}."))?;
    Ok(Wanted::exactly(&resources))
}

/// Parses a task's resource needs from text such as `cpus=1,mem=2048`.
pub(crate) fn of_text(text: &str) -> Result<Wanted, String> {
    let mut list = Vec::new();
    let mut models = Vec::new();
    for part in written::parts(text) {
        let wrong = || format!("'{}' is not understood: {EXAMPLE}.", part.text);
        match (part.name, part.value.ok_or_else(wrong)?) {
            ("model", names) => models.extend(names.split('|').map(str::to_owned)),
            (name @ ("cpus" | "gpus" | "mem" | "disk"), _) => {
                list.push(format!("{name}:{}", part.amount().ok_or_else(wrong)?));
            }
            ("ports", ranges) if ranges.starts_with('[') => list.push(format!("ports:{ranges}")),
            ("ports", ports) => {
                let ranges = ports.split('|').map(|port| format!("{port}-{port}"));
                list.push(format!("ports:[{}]", ranges.collect::<Vec<_>>().join(",")));
            }
            ("constraint", _) => {
                return Err(String::from(
                    "Schedulers apply constraints, masters do not. Use the Capacity page or \
                     `tepui plan fit` for this shape.",
                ));
            }
            _ => return Err(wrong()),
        }
    }
    Ok(Wanted {
        gpu_models: models,
        ..of_resources(&list.join(";"))?
    })
}
