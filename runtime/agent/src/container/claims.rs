//! Decides which fields of a container's description this agent supports.
//!
//! Each [`Isolator`] claims the fields that it implements. Fields that a Mesos agent ignores by
//! default are ignored here too. Any other field is rejected by name, so a task never runs with
//! less than it requested.

use std::collections::BTreeMap;
use tepui_mesos::reflect::{Read, Reflect};
use tepui_mesos::v1;

/// A container feature that an agent supports only if its host and its flags allow it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ability {
    /// A private mount namespace, required for volumes and file secrets.
    Volumes,
    /// The agent can give a container a root file system from an image.
    Images,
    /// The agent can give a container a custom set of Linux capabilities.
    Capabilities,
    /// A container can have its own shared memory, separate from the host's.
    SharedMemory,
    /// Giving a container its own hostname.
    HostNames,
    /// The agent can restrict a container's system calls with a seccomp filter.
    Seccomp,
    /// Weaker isolation than the default, which requires that the operator trusts frameworks.
    Trust,
}

/// The abilities that an agent lacks, each with the reason.
pub type Missing = BTreeMap<Ability, String>;

/// A feature of the agent, and the fields of `ContainerInfo` (`container`) or `CommandInfo`
/// (`command`) that it implements. A path includes all fields below it.
struct Isolator {
    fields: &'static [&'static str],
    /// Returns why a value of one of these fields is not supported, or `None` if it is.
    refuses: fn(&Missing, Read<'_>) -> Option<String>,
}

const ISOLATORS: [Isolator; 14] = [
    // What to run: the program, its user, its environment, and the files to download first
    // (`uris`).
    Isolator {
        fields: &[
            "command.value",
            "command.shell",
            "command.arguments",
            "command.user",
            "command.uris",
            "command.environment.variables.name",
            "command.environment.variables.type",
            "command.environment.variables.value",
            "command.environment.variables.secret.type",
            "command.environment.variables.secret.value",
            "container.tty_info",
            // They are checked when the container is described.
            "container.options",
        ],
        refuses: |_, _| None,
    },
    // The containerizer that runs the container.
    Isolator {
        fields: &["container.type"],
        refuses: |_, value| {
            let docker = matches!(value, Read::Enumeration("DOCKER", _));
            docker.then(|| String::from("this agent runs no Docker containers"))
        },
    },
    Isolator {
        fields: &[
            "container.mesos.image.docker",
            "container.mesos.image.cached",
        ],
        refuses: |missing, _| missing.get(&Ability::Images).cloned(),
    },
    Isolator {
        fields: &["container.mesos.image.type"],
        refuses: |_, value| {
            let appc = matches!(value, Read::Enumeration("APPC", _));
            appc.then(|| String::from("this agent runs images of type DOCKER only"))
        },
    },
    // Volumes. Their details are checked later, when they are mounted.
    Isolator {
        fields: &[
            "container.volumes.mode",
            "container.volumes.container_path",
            "container.volumes.host_path",
            "container.volumes.source.type",
            "container.volumes.source.host_path.path",
            "container.volumes.source.sandbox_path",
            "container.volumes.source.secret.type",
            "container.volumes.source.secret.value",
            "container.volumes.source.file_owner",
            "container.volumes.source.file_mode",
        ],
        refuses: |missing, _| missing.get(&Ability::Volumes).cloned(),
    },
    // How persistent volumes are filled, and whether their size is enforced.
    Isolator {
        fields: &[
            "container.volume_options.seed_from_image",
            "container.volume_options.soft_size",
        ],
        refuses: |_, _| None,
    },
    // Networks are looked up by their names when the container is started. An entry without a name
    // stands for the host's network.
    Isolator {
        fields: &[
            "container.network_infos.name",
            "container.network_infos.labels",
            "container.network_infos.port_mappings",
        ],
        refuses: |_, _| None,
    },
    Isolator {
        fields: &["container.hostname"],
        refuses: |missing, _| missing.get(&Ability::HostNames).cloned(),
    },
    Isolator {
        fields: &[
            "container.linux_info.capability_info",
            "container.linux_info.bounding_capabilities",
            "container.linux_info.effective_capabilities",
        ],
        refuses: |missing, _| missing.get(&Ability::Capabilities).cloned(),
    },
    Isolator {
        fields: &["container.linux_info.share_pid_namespace"],
        refuses: |missing, value| match value {
            Read::Bool(true) => missing.get(&Ability::Trust).cloned(),
            _ => None,
        },
    },
    Isolator {
        fields: &[
            "container.linux_info.ipc_mode",
            "container.linux_info.shm_size",
        ],
        refuses: |missing, value| {
            let shares = matches!(value, Read::Enumeration("SHARE_PARENT", _));
            let needed = if shares {
                Ability::Trust
            } else {
                Ability::SharedMemory
            };
            missing.get(&needed).cloned()
        },
    },
    Isolator {
        fields: &["container.linux_info.seccomp.profile_name"],
        refuses: |missing, _| missing.get(&Ability::Seccomp).cloned(),
    },
    Isolator {
        fields: &["container.linux_info.seccomp.unconfined"],
        refuses: |missing, value| match value {
            Read::Bool(true) => missing.get(&Ability::Trust).cloned(),
            _ => None,
        },
    },
    // Separate limits for a task within its task group, and rlimits.
    Isolator {
        fields: &[
            "container.linux_info.share_cgroups",
            "container.rlimit_info.rlimits",
        ],
        refuses: |_, _| None,
    },
];

/// Fields of a container's description that this agent accepts but ignores, as Mesos does.
const IGNORED: [&str; 3] = [
    // `container.docker` applies only to containers with `type: DOCKER`.
    "container.docker",
    // CNI plugins choose the addresses, and no plugin supports groups.
    "container.network_infos.ip_addresses",
    "container.network_infos.groups",
];

/// Fields that are rejected, with the error message.
const MISSING: [(&str, &str); 8] = [
    ("container.named_volumes", ONLY_TASKS),
    (
        "container.mesos.image.appc",
        "this agent runs images of type DOCKER only",
    ),
    (
        "container.volumes.image",
        "this agent mounts no images as volumes",
    ),
    (
        "container.volumes.source.host_path.mount_propagation",
        "mounts of this host do not propagate into containers",
    ),
    (
        "container.volumes.source.docker_volume",
        "this agent has no drivers for volumes",
    ),
    (
        "container.volumes.source.csi_volume",
        "this agent has no CSI plugins",
    ),
    ("container.volumes.source.secret.reference", NO_SECRET),
    ("command.environment.variables.secret.reference", NO_SECRET),
];

/// The error for named volumes in a description that the master has not checked for them.
pub(super) const ONLY_TASKS: &str = "only a task can mount a named volume";

/// The error for a reference to a secret that does not exist.
const NO_SECRET: &str =
    "the cluster has no such secret, and this agent has no such file in --secrets_dir";

/// How the agent treats a field in a task's description: an isolator implements it, it is ignored,
/// or it is unsupported.
enum Treatment {
    Served(fn(&Missing, Read<'_>) -> Option<String>),
    Ignored,
    Missing(&'static str),
}

fn treatment(path: &str) -> Option<Treatment> {
    let claims = |isolator: &&Isolator| isolator.fields.contains(&path);
    if let Some(isolator) = ISOLATORS.iter().find(claims) {
        return Some(Treatment::Served(isolator.refuses));
    }
    if IGNORED.contains(&path) {
        return Some(Treatment::Ignored);
    }
    let missing = MISSING.iter().find(|(field, _)| *field == path);
    missing.map(|(_, why)| Treatment::Missing(why))
}

/// Checks that the agent supports everything that a container's description asks for, given the
/// abilities that the agent lacks.
///
/// # Errors
/// The error names the first unsupported field, and says why it is unsupported.
pub(crate) fn check(
    missing: &Missing,
    container: Option<&v1::ContainerInfo>,
    command: Option<&v1::CommandInfo>,
) -> Result<(), String> {
    container.map_or(Ok(()), |info| check_within(missing, "container", info))?;
    command.map_or(Ok(()), |info| check_within(missing, "command", info))
}

fn check_within(missing: &Missing, path: &str, message: &dyn Reflect) -> Result<(), String> {
    for info in message.fields() {
        let Some(field) = message.field(info.number) else {
            continue;
        };
        let path = format!("{path}.{}", info.name);
        let mut result = Ok(());
        field.each(&mut |_, value| {
            if result.is_ok() {
                result = check_value(missing, &path, value);
            }
        });
        result?;
    }
    Ok(())
}

fn check_value(missing: &Missing, path: &str, value: Read<'_>) -> Result<(), String> {
    let why = match (treatment(path), value) {
        (Some(Treatment::Served(refuses)), value) => refuses(missing, value),
        (Some(Treatment::Ignored), _) => None,
        (Some(Treatment::Missing(NO_SECRET)), Read::Message(reference)) => {
            Some(format!("{NO_SECRET}: '{}'", secret_name(reference)))
        }
        (Some(Treatment::Missing(why)), _) => Some(why.to_owned()),
        (None, Read::Message(message)) => return check_within(missing, path, message),
        (None, _) => Some(String::from("this agent does not support it")),
    };
    why.map_or(Ok(()), |why| Err(format!("{path}: {why}")))
}

/// Joins the name and the key of a secret reference with `/`.
fn secret_name(reference: &dyn Reflect) -> String {
    let mut parts = Vec::new();
    let fields = reference.fields().iter();
    for field in fields.filter_map(|info| reference.field(info.number)) {
        field.each(&mut |_, value| {
            if let Read::Str(part) = value {
                parts.push(part.to_owned());
            }
        });
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use tepui_mesos::json;
    use tepui_mesos::reflect::Kind;

    /// Visits every field that a message of this type can have. Does not descend into a field that
    /// the agent implements, ignores or rejects as a whole.
    fn walk(path: &str, message: &mut dyn Reflect, seen: &mut BTreeSet<String>) {
        for info in message.fields() {
            let path = format!("{path}.{}", info.name);
            seen.insert(path.clone());
            if treatment(&path).is_some() {
                continue;
            }
            assert_eq!(
                info.kind,
                Kind::Message,
                "{path} is neither served, ignored nor refused"
            );
            let field = message.field_mut(info.number).unwrap();
            let (inner, _) = field.message("key").unwrap();
            walk(&path, inner, seen);
        }
    }

    #[test]
    fn every_field_is_served_ignored_or_refused() {
        let mut seen = BTreeSet::new();
        walk("container", &mut v1::ContainerInfo::default(), &mut seen);
        walk("command", &mut v1::CommandInfo::default(), &mut seen);
        let claimed = ISOLATORS.iter().flat_map(|isolator| isolator.fields);
        let missing = MISSING.iter().map(|(field, _)| field);
        for field in claimed.chain(&IGNORED).chain(missing) {
            assert!(seen.contains(*field), "there is no field {field}");
        }
    }

    /// The error that an agent returns for the description `text` if it lacks the `missing`
    /// abilities.
    fn refused(missing: &[Ability], text: &str) -> String {
        let container: v1::ContainerInfo = json::decode(text.as_bytes()).unwrap();
        let missing = missing
            .iter()
            .map(|ability| (*ability, format!("{ability:?}")));
        let refused = check(&missing.collect(), Some(&container), None);
        refused.err().unwrap_or_default()
    }

    #[test]
    fn a_container_is_refused_for_what_it_would_lack() {
        use Ability::*;
        for (more, field, ability) in [
            (
                r#""mesos":{"image":{"type":"DOCKER","docker":{"name":"a"}}}"#,
                "mesos.image.docker",
                Images,
            ),
            (
                r#""volumes":[{"mode":"RO","container_path":"/etc","host_path":"/etc"}]"#,
                "volumes.mode",
                Volumes,
            ),
            (
                r#""linux_info":{"effective_capabilities":{}}"#,
                "linux_info.effective_capabilities",
                Capabilities,
            ),
            (
                r#""linux_info":{"ipc_mode":"PRIVATE"}"#,
                "linux_info.ipc_mode",
                SharedMemory,
            ),
            (
                r#""linux_info":{"ipc_mode":"SHARE_PARENT"}"#,
                "linux_info.ipc_mode",
                Trust,
            ),
            (
                r#""linux_info":{"share_pid_namespace":true}"#,
                "linux_info.share_pid_namespace",
                Trust,
            ),
            (
                r#""linux_info":{"seccomp":{"unconfined":true}}"#,
                "linux_info.seccomp.unconfined",
                Trust,
            ),
            (
                r#""linux_info":{"seccomp":{"profile_name":"a"}}"#,
                "linux_info.seccomp.profile_name",
                Seccomp,
            ),
            (r#""hostname":"a""#, "hostname", HostNames),
        ] {
            let text = format!(r#"{{"type":"MESOS",{more}}}"#);
            assert_eq!(refused(&[], &text), "", "{more}");
            assert_eq!(
                refused(&[ability], &text),
                format!("container.{field}: {ability:?}")
            );
        }
    }

    #[test]
    fn what_no_agent_can_do_is_refused() {
        for (more, field) in [
            (r#""type":"DOCKER","docker":{"image":"no/such:1"}"#, "type"),
            (
                r#""type":"MESOS","mesos":{"image":{"type":"APPC"}}"#,
                "mesos.image.type",
            ),
            (
                r#""type":"MESOS","volumes":[{"mode":"RW","container_path":"a","source":
                   {"type":"DOCKER_VOLUME","docker_volume":{"name":"v"}}}]"#,
                "volumes.source.docker_volume",
            ),
            (
                r#""type":"MESOS","named_volumes":[{"name":"/a","role":"r","persistence_id":"v",
                   "container_path":"/data"}]"#,
                "named_volumes",
            ),
        ] {
            let why = refused(&[], &format!("{{{more}}}"));
            assert!(
                why.starts_with(&format!("container.{field}: ")),
                "{more}: {why}"
            );
        }
        let unknown = r#"{"type":"MESOS","volumes":[],"mesos":{},"unknown":{"a":1}}"#;
        assert_eq!(refused(&[], unknown), "");
    }

    #[test]
    fn a_secret_by_reference_is_refused_and_one_with_its_value_is_not() {
        let refused = |secret: &str| {
            let variable = format!(r#"{{"name":"A","type":"SECRET","secret":{secret}}}"#);
            let text = format!(r#"{{"environment":{{"variables":[{variable}]}}}}"#);
            let command: v1::CommandInfo = json::decode(text.as_bytes()).unwrap();
            check(&Missing::new(), None, Some(&command))
                .err()
                .unwrap_or_default()
        };
        assert_eq!(refused(r#"{"type":"VALUE","value":{"data":"YQ=="}}"#), "");
        let why = refused(r#"{"type":"REFERENCE","reference":{"name":"/a/b","key":"c"}}"#);
        assert!(why.ends_with("--secrets_dir: '/a/b/c'"), "{why}");
    }
}
