//! What a node's loop needs to know about a master, and about its log alone.

use crate::{MasterNode, log};
use tepui_core::machine::Driven;

impl Driven for MasterNode {
    const EFFECTS_MAX: usize = MasterNode::EFFECTS_MAX;

    fn tick() -> crate::Input {
        crate::Input::Tick
    }
}

impl Driven for log::Node {
    const EFFECTS_MAX: usize = 1 << 20;

    fn tick() -> log::Input {
        log::Input::Tick
    }
}
