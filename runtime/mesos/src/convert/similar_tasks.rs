//! Reads an ACCEPT call in protobuf that launches many similar tasks. Such tasks differ only in
//! their ids, name and data. Their resources, executor and other fields are most of the call, and
//! are decoded, checked and converted only for the first task of a series.

use super::scheduler::{Called, call_to_core};
use crate::protobuf::{self, ProtobufError, take_field, write_bytes};
use crate::v1;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{OfferOperation, TaskInfo};

/// The numbers of the fields `Call.accept`, `Accept.operations` and `Operation.launch`.
const PATH_TO_LAUNCH: [u32; 3] = [4, 2, 2];

/// The number of the field `Launch.task_infos`.
const TASK_INFOS: u32 = 1;

/// The numbers of a task's own fields: `name`, `task_id`, `agent_id` and `data`. All others are
/// its common fields.
const OWN_FIELDS: [u32; 4] = [1, 2, 3, 6];

/// Shorter calls have too few tasks. Longer ones could exceed the decoder's limit on memory, which
/// would not count the fields that are copied here.
const CALL_BYTES: RangeInclusive<usize> = 512..=1 << 20;

/// Decodes and converts a valid ACCEPT call with similar tasks. Returns `None` for all other calls,
/// which [`call_to_core`] converts or rejects.
#[must_use]
pub fn accept_to_core(call: &[u8]) -> Option<Called> {
    if !CALL_BYTES.contains(&call.len()) {
        return None;
    }
    let mut are_shortened = Vec::new();
    let short = shorten(call, &PATH_TO_LAUNCH, &mut are_shortened).ok()?;
    if !are_shortened.contains(&true) {
        return None;
    }
    let short: v1::scheduler::Call = protobuf::decode(&short).ok()?;
    let mut called = call_to_core(&short).ok()?;
    let Call::Accept { operations, .. } = &mut called.call else {
        return None;
    };
    let mut tasks = Vec::with_capacity(are_shortened.len());
    for operation in operations {
        if let OfferOperation::Launch(launched) = operation {
            tasks.extend(launched);
        }
    }
    if tasks.len() != are_shortened.len() {
        // A task is malformed, or its operation has another type.
        return None;
    }
    let mut first = None;
    for (task, is_shortened) in tasks.into_iter().zip(are_shortened) {
        if is_shortened {
            complete(Arc::make_mut(task), first.as_ref()?);
        } else {
            first = Some(First::new(task).ok()?);
        }
    }
    Some(called)
}

/// Copies a message, and shortens the launches at `path` in it. Appends to `are_shortened` for each
/// of their tasks.
fn shorten(
    mut message: &[u8],
    path: &[u32],
    are_shortened: &mut Vec<bool>,
) -> Result<Vec<u8>, ProtobufError> {
    let Some((number, deeper)) = path.split_first() else {
        return shorten_launch(message, are_shortened);
    };
    let mut short = Vec::new();
    while !message.is_empty() {
        let field = take_field(&mut message)?;
        match field.content {
            Some(inner) if field.number == *number => {
                write_bytes(*number, &shorten(inner, deeper, are_shortened)?, &mut short);
            }
            _ => short.extend_from_slice(field.bytes),
        }
    }
    Ok(short)
}

/// Copies a launch without those common fields of a task that the previous task has too.
fn shorten_launch(
    mut launch: &[u8],
    are_shortened: &mut Vec<bool>,
) -> Result<Vec<u8>, ProtobufError> {
    let mut short = Vec::new();
    let mut fields = Fields::default();
    let mut previous = Vec::new();
    while !launch.is_empty() {
        let field = take_field(&mut launch)?;
        let (TASK_INFOS, Some(task)) = (field.number, field.content) else {
            short.extend_from_slice(field.bytes);
            continue;
        };
        fields.read(task)?;
        let is_similar = !previous.is_empty() && fields.common == previous;
        if is_similar {
            write_bytes(TASK_INFOS, &fields.own, &mut short);
        } else {
            short.extend_from_slice(field.bytes);
            previous.clone_from(&fields.common);
        }
        are_shortened.push(is_similar);
    }
    Ok(short)
}

/// The encoded fields of a task.
#[derive(Default)]
struct Fields {
    own: Vec<u8>,
    common: Vec<u8>,
}

impl Fields {
    fn read(&mut self, mut task: &[u8]) -> Result<(), ProtobufError> {
        self.own.clear();
        self.common.clear();
        while !task.is_empty() {
            let field = take_field(&mut task)?;
            if OWN_FIELDS.contains(&field.number) {
                self.own.extend_from_slice(field.bytes);
            } else {
                self.common.extend_from_slice(field.bytes);
            }
        }
        Ok(())
    }
}

/// The first task of a series.
struct First {
    task: Arc<TaskInfo>,
    /// The common fields in its `verbatim`, which has no unknown fields, unlike the call.
    verbatim: Vec<u8>,
}

impl First {
    fn new(task: &Arc<TaskInfo>) -> Result<First, ProtobufError> {
        let mut fields = Fields::default();
        fields.read(&task.verbatim)?;
        Ok(First {
            task: Arc::clone(task),
            verbatim: fields.common,
        })
    }
}

/// Gives a shortened task its common fields back.
fn complete(task: &mut TaskInfo, first: &First) {
    // All fields are listed, so that the compiler rejects a new field until it is considered here.
    let TaskInfo {
        task_id: _,
        name: _,
        agent_id: _,
        data: _,
        verbatim: _,
        resources,
        executor,
        command,
        labels,
        kill_grace,
        mounts,
    } = &*first.task;
    task.resources.clone_from(resources);
    task.executor.clone_from(executor);
    task.command.clone_from(command);
    task.labels.clone_from(labels);
    task.kill_grace = *kill_grace;
    task.mounts.clone_from(mounts);
    task.verbatim = [&task.verbatim[..], &first.verbatim[..]].concat().into();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;
    use serde_json::{Value, json};

    fn task(number: usize, command: &str) -> Value {
        let resources = json!([{ "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.5 } }]);
        json!({
            "name": format!("task {number}"),
            "task_id": { "value": format!("task-{number}") },
            "agent_id": { "value": "agent" },
            "resources": resources,
            "executor": { "executor_id": { "value": "shared" }, "command": { "value": "run" } },
            "command": { "value": command },
            "kill_policy": { "grace_period": { "nanoseconds": 7 } },
            "labels": { "labels": [{ "key": "team", "value": "batch" }] },
        })
    }

    fn tasks() -> Vec<Value> {
        let commands = ["a", "a", "a", "b", "a", "a", "c", "c"].into_iter();
        let task = |(number, command)| task(number, command);
        commands.enumerate().map(task).collect()
    }

    fn launch(kind: &str, tasks: &[Value]) -> Value {
        json!({ "type": kind, "launch": { "task_infos": tasks } })
    }

    fn accept(operations: &[Value]) -> Vec<u8> {
        let call = json!({
            "type": "ACCEPT",
            "framework_id": { "value": "framework" },
            "accept": { "offer_ids": [{ "value": "offer" }], "operations": operations },
        });
        let call: v1::scheduler::Call = json::decode(call.to_string().as_bytes()).unwrap();
        protobuf::encode(&call)
    }

    fn convert_all(call: &[u8]) -> Option<Called> {
        call_to_core(&protobuf::decode(call).ok()?).ok()
    }

    /// Puts the fields of each task's `verbatim` into their usual order.
    fn sorted(mut called: Called) -> Called {
        let Call::Accept { operations, .. } = &mut called.call else {
            panic!("the call has another type");
        };
        for operation in operations {
            let OfferOperation::Launch(tasks) = operation else {
                continue;
            };
            for task in tasks {
                let info: v1::TaskInfo = protobuf::decode(&task.verbatim).unwrap();
                Arc::make_mut(task).verbatim = protobuf::encode(&info).into();
            }
        }
        called
    }

    #[test]
    fn similar_tasks_are_decoded_once_with_the_same_result() {
        let mut tasks = tasks();
        tasks[1]["data"] = json!("AAAA");
        tasks[4]["data"] = json!("BBBB");
        let call = accept(&[launch("LAUNCH", &tasks), launch("LAUNCH", &tasks[6..])]);
        let mut are_shortened = Vec::new();
        shorten(&call, &PATH_TO_LAUNCH, &mut are_shortened).unwrap();
        let expected = [0, 1, 1, 0, 0, 1, 0, 1, 0, 1].map(|flag| flag == 1);
        assert_eq!(are_shortened, expected);
        let called = accept_to_core(&call).unwrap();
        assert_eq!(Some(sorted(called)), convert_all(&call));
    }

    #[test]
    fn a_call_with_a_task_that_is_not_launched_is_declined() {
        let mut invalid = tasks();
        invalid[1]["task_id"]["value"] = json!("..");
        assert_eq!(accept_to_core(&accept(&[launch("LAUNCH", &invalid)])), None);
        let mixed = accept(&[launch("RESERVE", &tasks()), launch("LAUNCH", &tasks())]);
        assert_eq!(accept_to_core(&mixed), None);
    }

    #[test]
    fn a_damaged_call_is_declined_or_gives_the_same_result() {
        let call = accept(&[launch("LAUNCH", &tasks())]);
        for at in 0..call.len() {
            for bit in [0x01, 0x08, 0x80] {
                let mut damaged = call.clone();
                damaged[at] ^= bit;
                if let Some(called) = accept_to_core(&damaged) {
                    assert_eq!(Some(sorted(called)), convert_all(&damaged), "byte {at}");
                }
            }
        }
    }
}
