//! Applies the arguments of `docker run` that a task requests as `parameters`.

use super::Draft;
use super::resources::log_config;
use bollard::models::ResourcesUlimits;
use tepui_docker_args::{NETWORK_PARAMETERS, ONE_NETWORK, Parameter};
use tepui_mesos::v1;

/// Applies the parameters in order, so that the last one wins, as in `docker run`.
pub(super) fn apply(parameters: &[v1::Parameter], draft: &mut Draft) -> Result<(), String> {
    let mut has_network = false;
    for parameter in parameters {
        let key = parameter.key.as_deref().unwrap_or_default();
        let value = parameter.value.as_deref().unwrap_or_default();
        if NETWORK_PARAMETERS.contains(&key) {
            if has_network {
                return Err(String::from(ONE_NETWORK));
            }
            has_network = true;
        }
        let parsed = Parameter::parse(key, value, draft.processes_max);
        apply_one(parsed.map_err(|error| error.to_string())?, draft);
    }
    Ok(())
}

fn apply_one(parameter: Parameter<'_>, draft: &mut Draft) {
    let Draft { body, host, .. } = draft;
    match parameter {
        Parameter::AddHost(entry) => push(&mut host.extra_hosts, entry),
        Parameter::CapDrop(capability) => push(&mut host.cap_drop, capability),
        Parameter::Dns(server) => push(&mut host.dns, server),
        Parameter::DnsOption(option) => push(&mut host.dns_options, option),
        Parameter::DnsSearch(domain) => push(&mut host.dns_search, domain),
        Parameter::DomainName(name) => body.domainname = Some(name.to_owned()),
        Parameter::Entrypoint(program) => body.entrypoint = Some(vec![program.to_owned()]),
        Parameter::Env { name, value } => {
            let variables = body.env.get_or_insert_default();
            variables.retain(|other| other.split_once('=').is_none_or(|(other, _)| other != name));
            variables.push(format!("{name}={value}"));
        }
        Parameter::GroupAdd(group) => push(&mut host.group_add, group),
        Parameter::Hostname(name) => body.hostname = Some(name.to_owned()),
        Parameter::Init(is_on) => host.init = Some(is_on),
        Parameter::Interactive(is_on) => body.open_stdin = Some(is_on),
        Parameter::Ipc(mode) => host.ipc_mode = Some(mode.to_owned()),
        Parameter::Label { key, value } => {
            let labels = body.labels.get_or_insert_default();
            labels.insert(key.to_owned(), value.to_owned());
        }
        Parameter::LogDriver(driver) => host.log_config = Some(log_config(driver)),
        Parameter::LogOption { key, value } => {
            let config = host.log_config.get_or_insert_default();
            let options = config.config.get_or_insert_default();
            options.insert(key.to_owned(), value.to_owned());
        }
        Parameter::MemorySwappiness(percent) => host.memory_swappiness = Some(percent),
        Parameter::NoNewPrivileges => push(&mut host.security_opt, "no-new-privileges"),
        Parameter::PidsLimit(limit) => host.pids_limit = Some(limit),
        Parameter::ReadOnly(is_on) => host.readonly_rootfs = Some(is_on),
        Parameter::ShmSize(bytes) => host.shm_size = Some(bytes),
        Parameter::StopSignal(signal) => body.stop_signal = Some(signal.to_owned()),
        Parameter::StopTimeout(seconds) => body.stop_timeout = Some(seconds),
        Parameter::Tmpfs { path, options } => {
            let mounts = host.tmpfs.get_or_insert_default();
            mounts.insert(path.to_owned(), options.to_owned());
        }
        Parameter::Ulimit { name, soft, hard } => {
            host.ulimits.get_or_insert_default().push(ResourcesUlimits {
                name: Some(name.to_owned()),
                soft: Some(soft),
                hard: Some(hard),
            });
        }
        Parameter::User(user) => body.user = Some(user.to_owned()),
        Parameter::Workdir(path) => body.working_dir = Some(path.to_owned()),
        Parameter::NoEffect => {}
    }
}

fn push(list: &mut Option<Vec<String>>, value: &str) {
    list.get_or_insert_default().push(value.to_owned());
}
