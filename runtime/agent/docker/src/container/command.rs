//! What a container runs, as which user, and in which environment.

use super::{Draft, SANDBOX, Task};
use std::collections::BTreeMap;
use tepui_mesos::v1;
use tepui_mesos::v1::environment::variable::Type;

pub(super) fn apply(task: &Task<'_>, name: &str, draft: &mut Draft) -> Result<(), String> {
    let command = task.command;
    if command.shell == Some(false) {
        // The image's entrypoint is always kept. The image's default command is kept too if the
        // task has neither a `value` nor `arguments`.
        let arguments: Vec<String> = command
            .value
            .iter()
            .chain(&command.arguments)
            .cloned()
            .collect();
        draft.body.cmd = (!arguments.is_empty()).then_some(arguments);
    } else {
        let value = command.value.clone();
        let value = value.ok_or("Shell specified but no command value provided")?;
        draft.body.entrypoint = Some(vec![String::from("/bin/sh")]);
        draft.body.cmd = Some(vec![String::from("-c"), value]);
    }
    draft.body.user = command.user.clone();
    draft.body.env = Some(environment(task, name)?);
    Ok(())
}

fn environment(task: &Task<'_>, name: &str) -> Result<Vec<String>, String> {
    let given = task
        .command
        .environment
        .iter()
        .flat_map(|given| &given.variables);
    let mut variables = BTreeMap::new();
    for variable in given {
        let name = variable.name.clone().unwrap_or_default();
        if name.is_empty() || name.contains(['=', '\0']) {
            return Err(format!(
                "invalid environment variable '{}'",
                name.escape_debug()
            ));
        }
        variables.insert(name, value(variable)?);
    }
    variables.extend(task.environment.clone());
    for (key, value) in [
        ("MESOS_SANDBOX", SANDBOX),
        ("MESOS_CONTAINER_NAME", name),
        ("MESOS_ALLOCATION_ROLE", task.role),
    ] {
        variables.insert(key.to_owned(), value.to_owned());
    }
    let pairs = variables.into_iter();
    Ok(pairs
        .map(|(name, value)| format!("{name}={value}"))
        .collect())
}

fn value(variable: &v1::environment::Variable) -> Result<String, String> {
    let name = variable.name.as_deref().unwrap_or_default();
    if variable.r#type != Some(Type::Secret) {
        return Ok(variable.value.clone().unwrap_or_default());
    }
    let secret = variable
        .secret
        .as_ref()
        .and_then(|secret| secret.value.as_ref());
    let bytes = secret
        .and_then(|value| value.data.clone())
        .ok_or_else(|| format!("environment variable '{name}' is a secret without a value"))?;
    match String::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => Ok(text),
        Ok(_) => Err(format!(
            "environment variable '{name}' specifies a secret containing null bytes"
        )),
        Err(_) => Err(format!(
            "environment variable '{name}' is a secret that is not UTF-8"
        )),
    }
}
