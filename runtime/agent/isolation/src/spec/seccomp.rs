//! Seccomp filters.
//!
//! The agent compiles a filter once for many containers, so the launcher only has to pass it to the
//! kernel. The kernel then runs the new filter once for every system call number, to cache which
//! calls are always allowed. The filter is therefore a search tree: a linear list would delay the
//! start of every container by a millisecond.

use super::capabilities::Capabilities;
use abi::{Abi, NUMBER_MAX};
use rustix::thread::capabilities;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompRule,
    sock_filter,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(super) mod abi;
mod shorten;
#[cfg(test)]
mod tests;

/// The BPF opcodes that this module uses.
const LOAD: u16 = 0x20;
const JUMP: u16 = 0x05;
const JUMP_IF_EQUAL: u16 = 0x15;
const JUMP_IF_AT_LEAST: u16 = 0x35;
const RETURN: u16 = 0x06;

/// The offsets of the system call number and the [`Abi`] number in the filter's input.
const CALL: u32 = 0;
const ARCHITECTURE: u32 = 4;

/// The maximum number of instructions that the kernel allows in a seccomp filter.
const INSTRUCTIONS_MAX: usize = 4096;

/// The first system call number of the x32 ABI, which repeats all calls for 32-bit pointers. A
/// filter that blocks individual calls would miss these.
const X32: u32 = 0x4000_0000;

/// Returns `ENOSYS`, as a kernel does for an unknown system call.
pub(super) const NO_SUCH_CALL: SeccompAction = SeccompAction::Errno(38);

/// A compiled seccomp filter. A program for an architecture without rules is killed at its first
/// system call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seccomp {
    /// The filter's BPF program. Each `u64` encodes one instruction.
    program: Vec<u64>,
    /// The capability sets that rules depend on, if the filter adapts to each program. See
    /// [`gate`].
    scopes: Vec<Scope>,
}

/// Selects the programs that a seccomp rule applies to, by the Linux capabilities that they have or
/// lack. Both fields are bit masks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Scope {
    /// A bit mask of capabilities. The rule applies only to programs that have all of them.
    pub(super) with: u64,
    /// The program must have none of these capabilities.
    pub(super) without: u64,
}

impl Scope {
    /// The scope that matches every program, whatever its capabilities.
    pub(super) const ANY: Scope = Scope {
        with: 0,
        without: 0,
    };

    fn includes(self, capabilities: u64) -> bool {
        capabilities & self.with == self.with && capabilities & self.without == 0
    }
}

/// The rules of a filter before it is compiled: the action for each system call.
pub(super) struct Rules {
    default: SeccompAction,
    /// The capabilities of the programs that the filter is for. `None` if they are known only when
    /// each program starts.
    capabilities: Option<u64>,
    scopes: Vec<Scope>,
    tables: Vec<Table>,
}

/// The rules for the programs of one architecture.
struct Table {
    abi: Abi,
    numbers: BTreeMap<&'static str, u32>,
    /// The rules of each system call, by call number. The first matching rule applies.
    calls: BTreeMap<u32, Vec<Rule>>,
}

/// A comparison of one argument of a call.
#[derive(Clone, Debug)]
pub(super) struct Condition {
    pub(super) index: u8,
    pub(super) comparison: SeccompCmpOp,
    pub(super) value: u64,
    /// Whether the kernel ignores the upper 32 bits of the argument. The filter must ignore them
    /// too, or a program could set them to slip a forbidden value through.
    pub(super) is_short: bool,
}

impl Condition {
    /// A comparison of the first argument, which has 32 bits.
    pub(super) fn first(comparison: SeccompCmpOp, value: u64) -> Condition {
        Condition {
            index: 0,
            comparison,
            value,
            is_short: true,
        }
    }

    fn compile(&self, abi: &Abi) -> Result<SeccompCondition, String> {
        let length = match self.is_short || abi.has_32_bits() {
            true => SeccompCmpArgLen::Dword,
            false => SeccompCmpArgLen::Qword,
        };
        SeccompCondition::new(self.index, length, self.comparison.clone(), self.value)
            .map_err(|error| format!("invalid Seccomp profile: {error}"))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    /// The rule's scope, as a 1-based index into [`Rules::scopes`]. 0 applies to all programs.
    scope: u16,
    /// The condition on the system call's arguments. With `None`, the rule applies whatever the
    /// arguments are.
    condition: Option<SeccompRule>,
    action: SeccompAction,
}

impl Rules {
    /// Creates rules for programs with these capabilities. With `None`, the filter adapts to each
    /// program's capabilities when it starts.
    pub(super) fn new(
        abis: &[Abi],
        default: SeccompAction,
        capabilities: Option<Capabilities>,
    ) -> Rules {
        let tables = abis.iter().map(|abi| Table {
            abi: *abi,
            numbers: abi.calls(),
            calls: BTreeMap::new(),
        });
        Rules {
            default,
            capabilities: capabilities.map(|these| these.effective(true).bits()),
            scopes: Vec::new(),
            tables: tables.collect(),
        }
    }

    /// Adds a rule for the call `name` by programs in `scope`. All `conditions` must hold. Names
    /// that an architecture does not have are ignored: profiles are written for all
    /// architectures.
    pub(super) fn add(
        &mut self,
        name: &str,
        scope: Scope,
        action: &SeccompAction,
        conditions: &[Condition],
    ) -> Result<(), String> {
        let scope = match self.capabilities {
            Some(these) if !scope.includes(these) => return Ok(()),
            Some(_) => 0,
            None => self.number(scope)?,
        };
        for table in &mut self.tables {
            let Some(number) = table.numbers.get(name) else {
                continue;
            };
            let all = conditions
                .iter()
                .map(|one| one.compile(&table.abi))
                .collect::<Result<Vec<_>, _>>()?;
            let condition = (!all.is_empty()).then(|| SeccompRule::new(all)).transpose();
            let rule = Rule {
                scope,
                condition: condition.map_err(|error| error.to_string())?,
                action: action.clone(),
            };
            let rules = table.calls.entry(*number).or_default();
            if !rules.contains(&rule) {
                rules.push(rule);
            }
        }
        Ok(())
    }

    /// Returns the number by which rules refer to `scope`.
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

    /// Builds the search tree, with a return instruction at each leaf.
    fn search(&self) -> BpfProgram {
        let mut program = vec![instruction(LOAD, ARCHITECTURE)];
        for table in &self.tables {
            let tree = tree(&table.ranges(&self.default), &self.default);
            let is_this = instruction(JUMP_IF_EQUAL, table.abi.audit);
            let length = u32::try_from(tree.len() + 1).unwrap_or(u32::MAX);
            program.push(sock_filter { jt: 1, ..is_this });
            program.extend([instruction(JUMP, length), instruction(LOAD, CALL)]);
            program.extend(tree);
        }
        program.push(instruction(RETURN, SeccompAction::KillProcess.into()));
        program
    }

    pub(super) fn compile(&self) -> Result<Seccomp, String> {
        let program = shorten::share_answers(&self.search());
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
}

impl Table {
    /// Groups consecutive system calls that have the same rules. Each range extends to the start of
    /// the next.
    fn ranges(&self, default: &SeccompAction) -> Vec<(u32, Vec<Rule>)> {
        let ordinary = self
            .numbers
            .values()
            .filter(|number| **number <= NUMBER_MAX);
        let after_last = ordinary.max().map_or(0, |last| last + 1);
        let unknown = vec![Rule {
            scope: 0,
            condition: None,
            action: NO_SUCH_CALL,
        }];
        // System calls that are newer than this binary return `ENOSYS`, so that the C library falls
        // back to an older call.
        let without_rules = |number| match number < after_last || *default == SeccompAction::Allow {
            true => (number, Vec::new()),
            false => (number, unknown.clone()),
        };
        let gaps = self.calls.keys().map(|number| number + 1);
        let mut starts: BTreeMap<u32, Vec<Rule>> =
            gaps.chain([0, after_last]).map(without_rules).collect();
        starts.extend(self.calls.clone());
        starts.insert(X32, unknown);
        let mut ranges = Vec::from_iter(starts);
        ranges.dedup_by(|next, before| next.1 == before.1);
        ranges
    }
}

/// Compiles a binary search that finds the range containing the system call's number. `ranges` must
/// not be empty.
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
        // The upper half is too far away for a conditional jump, whose offset has 8 bits, so add an
        // unconditional jump.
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
        // If the condition is false, jump over the return instruction.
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

/// A jump that skips a rule of `length` instructions for programs outside the rule's scope. The
/// scope's number is stored in the `jt` and `jf` fields, which an unconditional jump does not use.
fn gate(scope: u16, length: usize) -> sock_filter {
    let [jt, jf] = scope.to_be_bytes();
    sock_filter {
        jt,
        jf,
        ..instruction(JUMP, u32::try_from(length).unwrap_or(u32::MAX))
    }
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
    /// Installs the filter for this process and its descendants, permanently. Also sets
    /// `no_new_privs`, so they can never gain capabilities.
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
            let scope = if one.code == JUMP {
                scope.checked_sub(1)
            } else {
                None
            };
            match scope.and_then(|index| self.scopes.get(index)) {
                Some(scope) if scope.includes(capabilities) => instruction(JUMP, 0),
                Some(_) => instruction(JUMP, one.k),
                None => one,
            }
        };
        self.program.iter().map(unpack).map(fit).collect()
    }
}
