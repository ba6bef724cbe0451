//! Shortens a filter. The kernel compiles it to machine code for each container, at a cost that
//! grows with its length.

use super::{JUMP, RETURN};
use seccompiler::{BpfProgram, sock_filter};
use std::collections::BTreeMap;

/// The bits of an instruction's code that tell its class.
const CLASS: u16 = 0x07;

fn is_conditional(one: &sock_filter) -> bool {
    one.code & CLASS == JUMP && one.code != JUMP
}

/// Returns an equivalent filter in which branches with the same result share one return
/// instruction.
pub(super) fn share_answers(program: &[sock_filter]) -> BpfProgram {
    let mut longest_jump_to = vec![0; program.len()];
    for (place, one) in program.iter().enumerate() {
        if !is_conditional(one) {
            continue;
        }
        for length in [one.jt, one.jf].map(usize::from) {
            let longest = &mut longest_jump_to[place + 1 + length];
            *longest = length.max(*longest);
        }
    }
    // Jumps only go forward, so build the result backwards. Positions are counted from its end.
    let mut result = BpfProgram::new();
    let mut moved_to = vec![0; program.len()];
    let mut answers = BTreeMap::new();
    for (place, one) in program.iter().enumerate().rev() {
        let next = result.len();
        if one.code == RETURN {
            // This return instruction can be dropped only if it is reached by jumps alone, that is,
            // if it follows another return or a conditional jump. Any other instruction, including
            // a gate, may fall through to it.
            let before = program[..place].last();
            let is_only_jumped_to =
                before.is_some_and(|before| before.code == RETURN || is_conditional(before));
            let reaches = |same: &&usize| {
                longest_jump_to[place] + (next - 1 - **same) <= usize::from(u8::MAX)
            };
            if let Some(same) = answers.get(&one.k).filter(reaches)
                && is_only_jumped_to
            {
                moved_to[place] = *same;
                continue;
            }
            answers.insert(one.k, next);
        }
        let jump = |length: usize| next - 1 - moved_to[place + 1 + length];
        let short = |length: u8| u8::try_from(jump(length.into())).expect("it was checked above");
        let mut one = one.clone();
        if is_conditional(&one) {
            (one.jt, one.jf) = (short(one.jt), short(one.jf));
        } else if one.code == JUMP {
            one.k = u32::try_from(jump(one.k as usize)).expect("a filter is short");
        }
        moved_to[place] = next;
        result.push(one);
    }
    result.reverse();
    result
}
