//! Filters for system calls.
//!
//! They are compiled by the agent, once for many containers, so that the launcher only has to hand
//! them to the kernel. The kernel runs a new filter once for each system call, to learn which calls
//! are always allowed. So a filter here is a search tree: a list with an entry for each call would
//! delay the start of every container by a millisecond.

use super::capabilities::Capabilities;
use rustix::thread::capabilities;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCondition, SeccompFilter, SeccompRule, sock_filter,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::env::consts::ARCH;
use std::str::FromStr;
use syscalls::Sysno;

#[cfg(test)]
mod tests;

/// The instructions of filters that are used here.
const LOAD: u16 = 0x20;
const JUMP: u16 = 0x05;
const JUMP_IF_AT_LEAST: u16 = 0x35;
const RETURN: u16 = 0x06;

/// The kernel's limit for a filter.
const INSTRUCTIONS_MAX: usize = 4096;

/// From here on, x86 has the same calls again under other numbers, for 32-bit pointers. A filter
/// that refuses single calls would not see them.
const X32: u32 = 0x4000_0000;

/// What a kernel answers to a call that it does not have.
pub(super) const NO_SUCH_CALL: SeccompAction = SeccompAction::Errno(38);

/// A compiled filter for system calls. Programs for another architecture, such as 32-bit ones on a
/// 64-bit host, are ended at their first system call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seccomp {
    /// Each number is one instruction.
    program: Vec<u64>,
    /// For filters that fit any program: the capabilities that rules depend on, see [`gate`].
    scopes: Vec<Scope>,
}

/// The capabilities of the programs that a rule is for, as bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Scope {
    /// They have all of these.
    pub(super) with: u64,
    /// They have none of these.
    pub(super) without: u64,
}

impl Scope {
    /// All programs.
    pub(super) const ANY: Scope = Scope {
        with: 0,
        without: 0,
    };

    fn includes(self, capabilities: u64) -> bool {
        capabilities & self.with == self.with && capabilities & self.without == 0
    }
}

/// What happens at each system call.
pub(super) struct Rules {
    default: SeccompAction,
    /// `None` if the capabilities are only known when a program starts.
    capabilities: Option<u64>,
    scopes: Vec<Scope>,
    /// The calls that have rules, by number. The first rule that matches counts.
    calls: BTreeMap<u32, Vec<Rule>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    /// The number of its scope in [`Rules::scopes`], from 1. 0: for all programs.
    scope: u16,
    /// `None`: in any case.
    condition: Option<SeccompRule>,
    action: SeccompAction,
}

impl Rules {
    /// Rules for programs with these capabilities; `None` for those that each program has when it
    /// starts.
    pub(super) fn new(default: SeccompAction, capabilities: Option<Capabilities>) -> Rules {
        Rules {
            default,
            capabilities: capabilities.map(|these| these.effective(true).bits()),
            scopes: Vec::new(),
            calls: BTreeMap::new(),
        }
    }

    /// Adds a rule for the call `name` by programs in `scope`. All `conditions` must hold. Names
    /// that this architecture does not have are ignored: profiles are written for all
    /// architectures.
    pub(super) fn add(
        &mut self,
        name: &str,
        scope: Scope,
        action: &SeccompAction,
        conditions: &[SeccompCondition],
    ) -> Result<(), String> {
        let Ok(call) = Sysno::from_str(name) else {
            return Ok(());
        };
        let scope = match self.capabilities {
            Some(these) if !scope.includes(these) => return Ok(()),
            Some(_) => 0,
            None => self.number(scope)?,
        };
        let condition = match conditions {
            [] => None,
            _ => Some(SeccompRule::new(conditions.to_vec()).map_err(|error| error.to_string())?),
        };
        let rule = Rule {
            scope,
            condition,
            action: action.clone(),
        };
        let rules = self.calls.entry(call.id().unsigned_abs()).or_default();
        if !rules.contains(&rule) {
            rules.push(rule);
        }
        Ok(())
    }

    /// The number of a scope in rules.
    fn number(&mut self, scope: Scope) -> Result<u16, String> {
        if scope == Scope::ANY {
            return Ok(0);
        }
        let known = self.scopes.iter().position(|one| *one == scope);
        let index = known.unwrap_or_else(|| {
            self.scopes.push(scope);
            self.scopes.len() - 1
        });
        u16::try_from(index + 1).map_err(|_| String::from("the Seccomp profile is too long"))
    }

    pub(super) fn compile(&self) -> Result<Seccomp, String> {
        let mut program = check_of_architecture()?;
        program.push(instruction(LOAD, 0));
        program.extend(tree(&self.ranges(), &self.default));
        if program.len() > INSTRUCTIONS_MAX {
            let count = program.len();
            return Err(format!(
                "the Seccomp profile is too long: {count} instructions"
            ));
        }
        let program = program.iter().map(pack).collect();
        let scopes = self.scopes.clone();
        Ok(Seccomp { program, scopes })
    }

    /// Groups neighbouring calls with the same rules. Each group goes from its number to the next.
    fn ranges(&self) -> Vec<(u32, Vec<Rule>)> {
        let after_last = Sysno::last().id().unsigned_abs() + 1;
        let mut ranges: Vec<(u32, Vec<Rule>)> = Vec::new();
        for number in 0..after_last {
            let rules = self.calls.get(&number).cloned().unwrap_or_default();
            if ranges.last().is_none_or(|(_, last)| *last != rules) {
                ranges.push((number, rules));
            }
        }
        // Calls that are newer than this program get the answer of a kernel without them. Then the
        // C library tries an older one.
        let first_unknown = match self.default {
            SeccompAction::Allow => X32,
            _ => after_last,
        };
        let unknown = Rule {
            scope: 0,
            condition: None,
            action: NO_SUCH_CALL,
        };
        ranges.push((first_unknown, vec![unknown]));
        ranges
    }
}

/// Compiles a search for the range that a call's number is in. There is at least one range.
fn tree(ranges: &[(u32, Vec<Rule>)], default: &SeccompAction) -> BpfProgram {
    let (lower, upper) = ranges.split_at(ranges.len() / 2);
    let (border, rules) = &upper[0];
    if lower.is_empty() {
        return leaf(rules, default);
    }
    let lower = tree(lower, default);
    let split = instruction(JUMP_IF_AT_LEAST, *border);
    let mut program = match u8::try_from(lower.len()) {
        Ok(jt) => vec![sock_filter { jt, ..split }],
        // The jump to the upper half is too long for a conditional one.
        Err(_) => vec![
            sock_filter { jf: 1, ..split },
            instruction(JUMP, u32::try_from(lower.len()).unwrap_or(u32::MAX)),
        ],
    };
    program.extend(lower);
    program.extend(tree(upper, default));
    program
}

fn leaf(rules: &[Rule], default: &SeccompAction) -> BpfProgram {
    let answer = |action: &SeccompAction| instruction(RETURN, u32::from(action.clone()));
    let mut program = BpfProgram::new();
    for rule in rules {
        // A condition that does not hold jumps over the answer.
        let condition = rule.condition.clone().map(BpfProgram::from);
        let mut body = condition.unwrap_or_default();
        body.push(answer(&rule.action));
        if rule.scope != 0 {
            program.push(gate(rule.scope, body.len()));
        }
        program.extend(body);
        if rule.condition.is_none() && rule.scope == 0 {
            return program;
        }
    }
    program.push(answer(default));
    program
}

/// A jump over a rule of `length` instructions. It is only taken by programs that are not in the
/// rule's scope. Jumps have no use for the fields in which this one has the number of the scope, so
/// they mark it.
fn gate(scope: u16, length: usize) -> sock_filter {
    let [jt, jf] = scope.to_be_bytes();
    sock_filter {
        jt,
        jf,
        ..instruction(JUMP, u32::try_from(length).unwrap_or(u32::MAX))
    }
}

/// Every filter must start with this: the same number is another call on another architecture.
fn check_of_architecture() -> Result<BpfProgram, String> {
    let failed = |error| format!("this architecture has no Seccomp filters: {error}");
    let here = ARCH.try_into().map_err(failed)?;
    let (allow, refuse) = (SeccompAction::Allow, SeccompAction::Trap);
    let empty = SeccompFilter::new(BTreeMap::new(), allow, refuse, here);
    let mut program: BpfProgram = empty.and_then(TryInto::try_into).map_err(failed)?;
    // After the check, an empty filter has only its answer.
    program.pop();
    Ok(program)
}

fn instruction(code: u16, k: u32) -> sock_filter {
    sock_filter {
        code,
        jt: 0,
        jf: 0,
        k,
    }
}

fn pack(one: &sock_filter) -> u64 {
    let jumps = u64::from(one.jt) << 40 | u64::from(one.jf) << 32;
    u64::from(one.code) << 48 | jumps | u64::from(one.k)
}

fn unpack(one: &u64) -> sock_filter {
    let [a, b, jt, jf, k @ ..] = one.to_be_bytes();
    sock_filter {
        code: u16::from_be_bytes([a, b]),
        jt,
        jf,
        k: u32::from_be_bytes(k),
    }
}

impl Seccomp {
    /// Restricts this process and all that it starts. This cannot be undone, and also sets
    /// `no_new_privs`: so they never have more capabilities than this process has now.
    pub(crate) fn install(&self) -> Result<(), String> {
        let own = capabilities(None)
            .map_err(|error| format!("cannot read the program's capabilities: {error}"))?;
        seccompiler::apply_filter(&self.fit(own.permitted.bits()))
            .map_err(|error| format!("cannot install a filter for system calls: {error}"))
    }

    /// The filter for a program with these capabilities.
    fn fit(&self, capabilities: u64) -> BpfProgram {
        let fit = |one: sock_filter| {
            let scope = usize::from(u16::from_be_bytes([one.jt, one.jf]));
            let scope = scope.checked_sub(1).filter(|_| one.code == JUMP);
            match scope.and_then(|index| self.scopes.get(index)) {
                Some(scope) if scope.includes(capabilities) => instruction(JUMP, 0),
                Some(_) => instruction(JUMP, one.k),
                None => one,
            }
        };
        self.program.iter().map(unpack).map(fit).collect()
    }
}
