//! Seccomp profiles in Docker's JSON format, and a default profile as strict as Docker's.

use super::Error;
use super::capabilities::{Capabilities, mask};
use super::kernel;
use super::seccomp::abi::{Abi, multiplexed};
use super::seccomp::{Condition, NO_SUCH_CALL, Rules, Scope as RuleScope, Seccomp};
use seccompiler::{SeccompAction, SeccompCmpOp};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::env::consts::ARCH;

/// The error number that refused calls return unless the profile says otherwise.
const NOT_PERMITTED: u32 = 1;

/// A profile in Docker's JSON format, as in the files of Mesos' `--seccomp_config_dir`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DockerProfile {
    default_action: String,
    default_errno_ret: Option<u32>,
    /// The older form of `arch_map`.
    architectures: Option<Vec<String>>,
    arch_map: Option<Vec<Architecture>>,
    syscalls: Option<Vec<Calls>>,
}

/// A host architecture and the sub-architectures whose programs may run on it.
#[derive(Clone, Debug, Deserialize)]
struct Architecture {
    architecture: String,
    #[serde(rename = "subArchitectures")]
    others: Option<Vec<String>>,
}

/// A rule in Docker's seccomp profile, which sets the action for a list of system calls.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Calls {
    names: Option<Vec<String>>,
    /// The older form of `names`.
    name: Option<String>,
    action: String,
    errno_ret: Option<u32>,
    args: Option<Vec<Argument>>,
    includes: Option<Scope>,
    excludes: Option<Scope>,
}

/// A condition on one argument of a system call, in a rule of Docker's seccomp profile.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Argument {
    index: u8,
    value: u64,
    value_two: Option<u64>,
    op: String,
}

/// The containers and hosts that a rule applies to.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Scope {
    caps: Option<Vec<String>>,
    arches: Option<Vec<String>>,
    min_kernel: Option<String>,
}

impl DockerProfile {
    /// Parses a profile.
    ///
    /// # Errors
    /// If `json` is not a valid profile.
    pub fn parse(json: &[u8]) -> Result<DockerProfile, Error> {
        serde_json::from_slice(json).map_err(|error| Error::InvalidProfile(error.to_string()))
    }

    /// Compiles the profile for programs with these capabilities. With `None`, the filter adapts to
    /// each program's capabilities when it starts. Call this once per profile, not once per
    /// container.
    ///
    /// # Errors
    /// If the profile contains an unknown action or comparison.
    pub fn compile(&self, capabilities: Option<Capabilities>) -> Result<Seccomp, Error> {
        let abis = Abi::of_host().map_err(Error::Seccomp)?;
        self.compile_for(abis, capabilities).map_err(Error::Seccomp)
    }

    /// Compiles the profile for a host's `abis`, of which the native one comes first.
    pub(super) fn compile_for(
        &self,
        abis: &[Abi],
        capabilities: Option<Capabilities>,
    ) -> Result<Seccomp, String> {
        let default = action(&self.default_action, self.default_errno_ret)?;
        let mut rules = Rules::new(&self.allowed(abis), default, capabilities);
        for calls in self.syscalls.iter().flatten() {
            let Some(scope) = calls.scope() else {
                continue;
            };
            let action = action(&calls.action, calls.errno_ret)?;
            let refuses = !matches!(action, SeccompAction::Allow | SeccompAction::Log);
            for name in calls.names.iter().flatten().chain(&calls.name) {
                let conditions = calls
                    .args
                    .iter()
                    .flatten()
                    .map(|one| one.condition(name))
                    .collect::<Result<Vec<_>, _>>()?;
                rules.add(name, scope, &action, &conditions)?;
                if refuses {
                    refuse_multiplexed(&mut rules, name, scope, &action)?;
                }
            }
        }
        rules.compile()
    }

    /// The ABIs among `abis` that the profile allows. As in Docker, 32-bit programs run only if the
    /// profile lists their architecture.
    fn allowed(&self, abis: &[Abi]) -> Vec<Abi> {
        let own = abis[0].name;
        let mapped = self
            .arch_map
            .iter()
            .flatten()
            .filter(|entry| entry.architecture == own);
        let others = mapped.flat_map(|entry| entry.others.iter().flatten());
        let names = others.chain(self.architectures.iter().flatten());
        let is_allowed = |abi: &&Abi| abi.name == own || names.clone().any(|name| name == abi.name);
        abis.iter().filter(is_allowed).copied().collect()
    }
}

/// Blocks the multiplexed form of a system call, such as `socketcall`, regardless of its arguments.
/// They are passed in memory, where a filter cannot read them.
fn refuse_multiplexed(
    rules: &mut Rules,
    name: &str,
    scope: RuleScope,
    action: &SeccompAction,
) -> Result<(), String> {
    let Some((call, number)) = multiplexed(name) else {
        return Ok(());
    };
    // Compare only the low 16 bits of the first argument, which select the call. The upper bits
    // hold a version number.
    let is_it = Condition::first(SeccompCmpOp::MaskedEq(0xffff), number);
    rules.add(call, scope, action, &[is_it])
}

impl Calls {
    /// The programs that this rule applies to, by their capabilities. `None` if the rule can never
    /// apply on this host.
    fn scope(&self) -> Option<RuleScope> {
        let mut found = RuleScope::ANY;
        if let Some(scope) = &self.includes {
            let is_here = scope
                .arches
                .as_ref()
                .is_none_or(|names| names.is_empty() || is_here(names))
                && scope.min_kernel.as_deref().is_none_or(is_reached);
            // A rule that requires an unknown capability can never apply, because no program has
            // it.
            let names = scope.caps.iter().flatten().map(String::as_str);
            found.with = mask(names).ok()?;
            if !is_here {
                return None;
            }
        }
        if let Some(scope) = &self.excludes {
            if scope.arches.as_ref().is_some_and(|names| is_here(names))
                || scope.min_kernel.as_deref().is_some_and(is_reached)
            {
                return None;
            }
            let names = scope.caps.iter().flatten();
            let bits = names.filter_map(|name| mask([name.as_str()]).ok());
            found.without = bits.fold(0, |all, bit| all | bit);
        }
        Some(found)
    }
}

impl Argument {
    fn condition(&self, call: &str) -> Result<Condition, String> {
        let mut value = self.value;
        let comparison = match self.op.as_str() {
            "SCMP_CMP_NE" => SeccompCmpOp::Ne,
            "SCMP_CMP_LT" => SeccompCmpOp::Lt,
            "SCMP_CMP_LE" => SeccompCmpOp::Le,
            "SCMP_CMP_EQ" => SeccompCmpOp::Eq,
            "SCMP_CMP_GE" => SeccompCmpOp::Ge,
            "SCMP_CMP_GT" => SeccompCmpOp::Gt,
            "SCMP_CMP_MASKED_EQ" => {
                value = self.value_two.unwrap_or(0);
                SeccompCmpOp::MaskedEq(self.value)
            }
            other => {
                return Err(format!(
                    "invalid Seccomp profile: unknown comparison '{other}'"
                ));
            }
        };
        // Most arguments have 32 bits, so a program could evade some comparisons by setting the
        // upper half. This affects "not equal", and also `socket`, because Docker's own profile
        // forbids a socket family by allowing all greater numbers.
        let is_short =
            (comparison == SeccompCmpOp::Ne || call == "socket") && u32::try_from(value).is_ok();
        Ok(Condition {
            index: self.index,
            comparison,
            value,
            is_short,
        })
    }
}

fn action(name: &str, error: Option<u32>) -> Result<SeccompAction, String> {
    Ok(match name {
        "SCMP_ACT_ALLOW" => SeccompAction::Allow,
        "SCMP_ACT_ERRNO" => SeccompAction::Errno(error.unwrap_or(NOT_PERMITTED)),
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => SeccompAction::KillThread,
        "SCMP_ACT_KILL_PROCESS" => SeccompAction::KillProcess,
        "SCMP_ACT_LOG" => SeccompAction::Log,
        "SCMP_ACT_TRAP" => SeccompAction::Trap,
        other => {
            return Err(format!(
                "invalid Seccomp profile: unsupported action '{other}'"
            ));
        }
    })
}

/// Whether this list of Docker architecture names includes the host's architecture.
fn is_here(names: &[String]) -> bool {
    let here = match ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    names.iter().any(|name| name == here)
}

/// Whether the running kernel has at least this version, for example `4.8`.
fn is_reached(version: &str) -> bool {
    kernel::version() >= kernel::parse(version)
}

/// The system calls that need a capability, as in Docker's default profile.
const BY_CAPABILITY: [(&str, &str); 14] = [
    ("BPF", "bpf"),
    ("DAC_READ_SEARCH", "open_by_handle_at"),
    ("PERFMON", "perf_event_open"),
    (
        "SYS_ADMIN",
        "bpf fanotify_init fsconfig fsmount fsopen fspick listmount lookup_dcookie \
         lsm_get_self_attr lsm_list_modules mount mount_setattr move_mount open_tree \
         open_tree_attr perf_event_open quotactl quotactl_fd setdomainname sethostname setns \
         statmount syslog umount umount2 unshare",
    ),
    ("SYS_BOOT", "reboot"),
    ("SYS_CHROOT", "chroot"),
    ("SYS_MODULE", "delete_module finit_module init_module"),
    (
        "SYS_NICE",
        "get_mempolicy mbind set_mempolicy set_mempolicy_home_node",
    ),
    ("SYS_PACCT", "acct"),
    ("SYS_PTRACE", "kcmp pidfd_getfd process_madvise"),
    ("SYS_RAWIO", "ioperm iopl"),
    (
        "SYS_TIME",
        "clock_settime clock_settime64 settimeofday stime",
    ),
    ("SYS_TTY_CONFIG", "vhangup"),
    ("SYSLOG", "syslog"),
];

/// The system calls that are always blocked: they affect kernel state that is not namespaced, have
/// often been used to escape containers, or are obsolete.
const NEVER: &str = "_sysctl add_key afs_syscall bdflush create_module get_kernel_syms getpmsg \
     io_uring_enter io_uring_register io_uring_setup kexec_file_load kexec_load keyctl \
     lsm_set_self_attr migrate_pages move_pages nfsservctl pciconfig_iobase pciconfig_read \
     pciconfig_write pivot_root putpmsg query_module request_key security swapoff swapon sysfs \
     tuxcall userfaultfd uselib ustat vm86 vm86old vserver";

fn set_of(names: &str) -> BTreeSet<&str> {
    names.split_ascii_whitespace().collect()
}

impl Seccomp {
    /// A filter as strict as Docker's default, for programs with these capabilities. With `None`,
    /// the filter adapts to each program's capabilities when it starts. Compile it once, not once
    /// per container.
    ///
    /// # Errors
    /// If seccomp is not supported on this architecture.
    pub fn docker_default(capabilities: Option<Capabilities>) -> Result<Seccomp, Error> {
        let abis = Abi::of_host().map_err(Error::Seccomp)?;
        Seccomp::default_for(abis, capabilities).map_err(Error::Seccomp)
    }

    pub(super) fn default_for(
        abis: &[Abi],
        capabilities: Option<Capabilities>,
    ) -> Result<Seccomp, String> {
        let mut rules = Rules::new(abis, SeccompAction::Errno(NOT_PERMITTED), capabilities);
        // `socketcall` bypasses the rule for socket families. Docker allows it and relies on
        // AppArmor.
        refuse_multiplexed(&mut rules, "socket", RuleScope::ANY, &NO_SUCH_CALL)?;
        let conditional = ["clone", "clone3", "personality", "socket"];
        let calls: BTreeSet<&str> = abis
            .iter()
            .flat_map(|abi| abi.calls().into_keys())
            .collect();
        let never = set_of(NEVER);
        let by_capability = BY_CAPABILITY
            .iter()
            .map(|(name, calls)| (name, set_of(calls)));
        let by_capability: Vec<_> = by_capability.collect();
        for call in calls {
            if never.contains(call) || conditional.contains(&call) {
                continue;
            }
            let needed = by_capability
                .iter()
                .filter(|(_, calls)| calls.contains(call));
            let mut scopes = needed.map(|(name, _)| with(name)).peekable();
            if scopes.peek().is_none() {
                rules.add(call, RuleScope::ANY, &SeccompAction::Allow, &[])?;
            }
            // Add one rule per capability, because any one of them allows the call.
            for scope in scopes {
                rules.add(call, scope?, &SeccompAction::Allow, &[])?;
            }
        }
        add_conditional(&mut rules)?;
        rules.compile()
    }
}

/// The scope that matches all programs with this capability.
fn with(capability: &str) -> Result<RuleScope, String> {
    mask([capability])
        .map_err(|error| error.to_string())
        .map(|with| RuleScope {
            with,
            ..RuleScope::ANY
        })
}

/// Adds the calls that are allowed for some arguments only.
fn add_conditional(rules: &mut Rules) -> Result<(), String> {
    /// All `clone` flags that create a namespace.
    const NAMESPACES: u64 = 0x7e02_0000;
    /// The socket family of the kernel's crypto API. Bugs in that API have allowed writes to the
    /// host's page cache.
    const AF_ALG: u64 = 38;
    /// The newest family of sockets that Docker allows.
    const AF_MCTP: u64 = 45;
    /// The address family of sockets that connect a virtual machine to its host.
    const AF_VSOCK: u64 = 40;
    /// The allowed arguments of `personality`: `PER_LINUX`, `PER_LINUX32`, each of them combined
    /// with `UNAME26`, and the value that queries the current personality.
    const PERSONALITIES: [u64; 5] = [0, 8, 0x2_0000, 0x2_0008, 0xffff_ffff];
    let allow = SeccompAction::Allow;
    let usual = [
        Condition::first(SeccompCmpOp::Le, AF_MCTP),
        Condition::first(SeccompCmpOp::Ne, AF_ALG),
        Condition::first(SeccompCmpOp::Ne, AF_VSOCK),
    ];
    rules.add("socket", RuleScope::ANY, &allow, &usual)?;
    for personality in PERSONALITIES {
        let same = Condition::first(SeccompCmpOp::Eq, personality);
        rules.add("personality", RuleScope::ANY, &allow, &[same])?;
    }
    let makes_namespaces = with("SYS_ADMIN")?;
    rules.add("clone", makes_namespaces, &allow, &[])?;
    rules.add("clone3", makes_namespaces, &allow, &[])?;
    let none = Condition::first(SeccompCmpOp::MaskedEq(NAMESPACES), 0);
    rules.add("clone", RuleScope::ANY, &allow, &[none])?;
    // The flags of `clone3` are passed in memory, where a filter cannot read them. Return `ENOSYS`,
    // so that the C library falls back to `clone`.
    rules.add("clone3", RuleScope::ANY, &NO_SUCH_CALL, &[])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::seccomp::abi::{ARM, X86, X86_64};

    #[test]
    fn profiles_are_compiled_or_refused_by_name() {
        let json = br#"{"defaultAction": "SCMP_ACT_ERRNO", "archMap": null, "syscalls": [
            {"names": ["read", "no_such_call"], "action": "SCMP_ACT_ALLOW", "args": null},
            {"name": "socket", "action": "SCMP_ACT_ALLOW",
             "args": [{"index": 0, "value": 40, "op": "SCMP_CMP_NE"}]},
            {"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": 38}]}"#;
        assert!(DockerProfile::parse(json).unwrap().compile(None).is_ok());
        let json = br#"{"defaultAction": "SCMP_ACT_NOTIFY"}"#;
        let refused = DockerProfile::parse(json)
            .unwrap()
            .compile(None)
            .unwrap_err()
            .to_string();
        assert!(refused.contains("SCMP_ACT_NOTIFY"), "{refused}");
    }

    #[test]
    fn all_names_of_the_default_exist() {
        let known = [X86_64, X86, ARM].map(|abi| abi.calls());
        let names = BY_CAPABILITY
            .iter()
            .map(|(_, calls)| *calls)
            .chain([NEVER])
            .flat_map(str::split_ascii_whitespace);
        let unknown: Vec<_> = names
            .filter(|name| !known.iter().any(|calls| calls.contains_key(name)))
            .collect();
        assert!(unknown.is_empty(), "{unknown:?}");
    }
}
