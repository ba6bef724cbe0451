use super::leading;
use super::node::MasterNode;
use super::state::MasterState;
use alloc::format;
use alloc::string::String;
use tepui_core::invariant::{Cost, Invariant};

/// The invariants of a master.
pub const INVARIANTS: &[Invariant<MasterNode>] = &[
    Invariant {
        id: "master.acts-only-while-elected",
        why: "A master holds the state for acting on agents and frameworks only between its \
              election and its demotion.",
        cost: Cost::Constant,
        holds: acts_only_while_elected,
    },
    Invariant {
        id: "master.serves-only-when-recorded",
        why: "A master serves agents and frameworks only after the registry has durably recorded \
              it as the leader.",
        cost: Cost::Constant,
        holds: serves_only_when_recorded,
    },
    Invariant {
        id: "master.registrar-sees-the-registry",
        why: "A leader's registrar stores its operations on top of the registry's current version.",
        cost: Cost::Constant,
        holds: registrar_sees_the_registry,
    },
    Invariant {
        id: "master.memory-equals-registry",
        why: "A leader has exactly the agents of the registry, each in the same state.",
        cost: Cost::Linear,
        holds: memory_equals_registry,
    },
    Invariant {
        id: "master.holds-a-bounded-number",
        why: "The number of messages that wait until a new leader is recorded is bounded.",
        cost: Cost::Constant,
        holds: holds_a_bounded_number,
    },
    Invariant {
        id: "master.nothing-hangs-on-a-follower",
        why: "When a leadership ends, all its connections to agents and schedulers are closed.",
        cost: Cost::Constant,
        holds: nothing_hangs_on_a_follower,
    },
    Invariant {
        id: "master.followers-owe-no-answers",
        why: "Every operator request is answered by the time the leadership ends.",
        cost: Cost::Constant,
        holds: followers_owe_no_answers,
    },
    Invariant {
        id: "master.operators-are-answered-once",
        why: "An operator request is answered exactly when the leader completes it.",
        cost: Cost::Linear,
        holds: operators_are_answered_once,
    },
    Invariant {
        id: "master.only-the-stored-instance-leads",
        why: "At most one connection of a replicated scheduler may write and subscribe: the \
              connection of the instance whose term is in the registry.",
        cost: Cost::Linear,
        holds: |node| match &node.state {
            MasterState::Leading(serving) => serving.elections.matches(&node.registry),
            _ => Ok(()),
        },
    },
    Invariant {
        id: "master.procedures-are-exclusive",
        why: "At most one drain, rebalance or removal acts on an agent.",
        cost: Cost::Linear,
        holds: |node| match &node.state {
            MasterState::Leading(serving) => serving.procedures.are_exclusive(),
            _ => Ok(()),
        },
    },
    Invariant {
        id: "master.procedures-are-stored-and-timed",
        why: "The number of procedures is bounded, and each running one is stored and has a timer.",
        cost: Cost::Linear,
        holds: |node| match &node.state {
            MasterState::Leading(serving) => serving.procedures.are_sound(&node.registry),
            _ => Ok(()),
        },
    },
];

fn operators_are_answered_once(node: &MasterNode) -> Result<(), String> {
    let MasterState::Leading(serving) = &node.state else {
        return Ok(());
    };
    let held = serving.held.iter();
    let held = held
        .filter(|held| matches!(held, leading::Input::Operator { .. }))
        .count();
    let asked = node.asked.len();
    let open = serving.leading.requests() + serving.procedures.requests() + held;
    if asked == open {
        return Ok(());
    }
    Err(format!("{asked} operators wait, {open} requests are open"))
}

fn followers_owe_no_answers(node: &MasterNode) -> Result<(), String> {
    let owed = node.asked.len();
    match &node.state {
        MasterState::Following | MasterState::SteppingDown { .. } if owed > 0 => {
            Err(format!("{owed} operators wait for an answer"))
        }
        _ => Ok(()),
    }
}

fn acts_only_while_elected(node: &MasterNode) -> Result<(), String> {
    let elected = node.log.acting().map(|(ballot, _)| ballot);
    match &node.state {
        MasterState::Following if elected.is_none() => Ok(()),
        MasterState::SteppingDown { .. } => Ok(()),
        state if elected.is_some() && state.ballot() == elected => Ok(()),
        state => Err(format!(
            "acts under {:?}, elected under {elected:?}",
            state.ballot()
        )),
    }
}

fn serves_only_when_recorded(node: &MasterNode) -> Result<(), String> {
    let MasterState::Leading(serving) = &node.state else {
        return Ok(());
    };
    let recorded = node.registry.leader().map(|leader| leader.ballot);
    if recorded == Some(serving.leading.ballot()) {
        return Ok(());
    }
    let serving = serving.leading.ballot();
    Err(format!("serves under {serving}, recorded is {recorded:?}"))
}

fn registrar_sees_the_registry(node: &MasterNode) -> Result<(), String> {
    let Some(registrar) = node.state.registrar() else {
        return Ok(());
    };
    let seen = registrar.version();
    let real = node.registry.version();
    if seen == real {
        return Ok(());
    }
    Err(format!(
        "the registrar is at {seen}, the registry at {real}"
    ))
}

fn memory_equals_registry(node: &MasterNode) -> Result<(), String> {
    match &node.state {
        MasterState::Leading(serving) => serving.leading.matches(&node.registry),
        _ => Ok(()),
    }
}

fn holds_a_bounded_number(node: &MasterNode) -> Result<(), String> {
    let MasterState::Recording(recording) = &node.state else {
        return Ok(());
    };
    // Besides the `held_max` messages, one `Disconnected` may be held for each connection that sent
    // one of them. So the bound is twice `held_max`.
    let held = recording.held.len();
    let bound = 2 * node.config.held_max;
    if held <= bound {
        return Ok(());
    }
    Err(format!("{held} messages are held, more than {bound}"))
}

fn nothing_hangs_on_a_follower(node: &MasterNode) -> Result<(), String> {
    let hanging = node.connections.len();
    match &node.state {
        MasterState::Following | MasterState::SteppingDown { .. } if hanging > 0 => {
            Err(format!("{hanging} connections of an earlier leadership"))
        }
        _ => Ok(()),
    }
}
