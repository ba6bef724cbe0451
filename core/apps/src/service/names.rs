//! Tells a task its names: in variables, as its host name, and in `/etc/hosts`.

use crate::definition::App;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_workload::{Container, ContainerKind, ExtraHost, Network, TaskSpec};

/// Adds the names to the spec of a task, or of a pod's container. `number` is that of the instance
/// or of its volumes.
pub(super) fn add(spec: &mut TaskSpec, app: &App, number: Option<u32>) {
    let identity = number.filter(|_| app.naming.has_identity);
    if let Some(number) = identity {
        add_variables(spec, app, number);
    }
    let has_own_network = app.network != Network::Host;
    if let Some(number) = number
        && has_own_network
        && !app.has_own_hostname()
    {
        let hostname = &mut container(spec).options.hostname;
        hostname.get_or_insert_with(|| app.instance_name(number));
    }
    let mut own_names = Vec::from_iter(identity.and_then(|number| app.instance_dns_name(number)));
    // As in Docker, a program can listen on its app's name, and check its own health through it.
    if app.network.is_cluster() {
        own_names.push(app.short_name().into());
        own_names.extend(app.naming.aliases.iter().cloned());
    }
    for name in own_names {
        let hosts = &mut container(spec).options.extra_hosts;
        if name != "localhost" && hosts.iter().all(|host| host.name != name) {
            let address = ExtraHost::OWN_ADDRESS.into();
            hosts.push(ExtraHost { name, address });
        }
    }
}

fn container(spec: &mut TaskSpec) -> &mut Container {
    spec.container.get_or_insert_with(|| Container {
        kind: ContainerKind::Mesos,
        ..Container::default()
    })
}

/// Sets the variables of an instance. Many images have no shell, so it also replaces references
/// such as `${TEPUI_INSTANCE_NAME}` in the app's own variables and in its arguments.
fn add_variables(spec: &mut TaskSpec, app: &App, number: u32) {
    let mut variables = Vec::from([
        ("TEPUI_INSTANCE_NUMBER", number.to_string()),
        ("TEPUI_INSTANCE_NAME", app.instance_name(number)),
    ]);
    if let Some(name) = app.instance_dns_name(number) {
        variables.push(("TEPUI_INSTANCE_DNS_NAME", name));
    }
    for (name, value) in variables {
        let reference = format!("${{{name}}}");
        let expand = |text: &mut String| *text = text.replace(&reference, &value);
        let command = &mut spec.command;
        command.arguments.iter_mut().for_each(expand);
        for (_, own) in &mut command.environment {
            expand(own);
        }
        if let Some(container) = &mut spec.container {
            let options = &mut container.options;
            options.entrypoint.iter_mut().flatten().for_each(expand);
            options.command.iter_mut().for_each(expand);
        }
        if command.environment.iter().all(|(own, _)| own != name) {
            command.environment.push((name.into(), value));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::PathId;

    /// The host name, and the names for the container's own address.
    fn names(app: &App) -> (Option<String>, Vec<String>) {
        let mut spec = TaskSpec {
            container: app.container.clone(),
            ..TaskSpec::default()
        };
        add(&mut spec, app, Some(1));
        let options = spec.container.unwrap_or_default().options;
        let hosts = options.extra_hosts.into_iter();
        (options.hostname, hosts.map(|host| host.name).collect())
    }

    #[test]
    fn the_network_decides_which_names_a_task_gets() {
        let mut app = App::new(PathId::parse("/shop/mq").unwrap());
        assert_eq!(names(&app), (None, Vec::new()));
        app.network = Network::cluster();
        let (hostname, own) = names(&app);
        assert_eq!(hostname.as_deref(), Some("mq-1"));
        assert_eq!(own, ["mq"]);
        let container = app.container.insert(Container::default());
        container.options.hostname = Some("mine".into());
        assert_eq!(names(&app).0.as_deref(), Some("mine"));
    }
}
