//! Messages between nodes, and the records in their files. The first byte selects the type.

#![no_main]

use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;
use tepui_core::message::{agent, executor, hello, scheduler};
use tepui_core_master::registry::Batch;
use tepui_core::wire::{self, Format};
use tepui_core::{agent as agents, scheduler as schedulers};
use tepui_core_master::log;

static FORMER: LazyLock<Format> = LazyLock::new(Format::former);

macro_rules! check {
    ($kind:expr, $envelope:expr, { $($number:literal: $type:ty,)* }) => {
        match $kind {
            $($number => {
                if let Ok(value) = wire::decode::<$type>($envelope) {
                    let written = wire::encode(&value);
                    let back: $type = wire::decode(&written).expect("we read what we write");
                    // Compare the bytes, since NaN is not equal to itself.
                    assert_eq!(wire::encode(&back), written);
                }
                // The former release may reject the value, but must not panic.
                let _ = FORMER.decode::<$type>($envelope);
            })*
            _ => {}
        }
    };
}

fuzz_target!(|bytes: &[u8]| {
    let Some((kind, body)) = bytes.split_first() else {
        return;
    };
    let envelope = [&wire::VERSION.to_le_bytes()[..], body].concat();
    check!(kind % 11, &envelope, {
        0: hello::Hello,
        1: log::Message,
        2: agent::ToMaster,
        3: agent::ToAgent,
        4: scheduler::ToMaster,
        5: scheduler::ToScheduler,
        6: executor::ToAgent,
        7: executor::Event,
        8: log::Write,
        9: Batch,
        10: agents::Write,
    });
    // These records contain data of a framework's logic, which has its own encoding. So only check
    // that decoding them does not panic.
    let _ = wire::decode::<schedulers::Write>(&envelope);
});
