//! Names the top-level types that nodes send as messages or store on disk, as the wire schema does.
//! Types that occur only inside these are not listed.

use crate::frameworks::execute;
use crate::message::{agent as agents, executor, hello, replicated, scheduler as schedulers};
use crate::{agent, scheduler};
use core::any::type_name;

/// The master's types, which this package cannot name. The test that pins the schema checks them.
const OF_MASTERS: [(&str, &str); 5] = [
    (
        "between-masters",
        "tepui_core_master::log::message::Message",
    ),
    ("master-file", "tepui_core_master::log::write::Write"),
    (
        "registry-record",
        "tepui_core_master::registry::batch::Batch",
    ),
    (
        "registry-snapshot",
        "tepui_core_master::registry::snapshot::Record<'_>",
    ),
    (
        "procedure-entry",
        "tepui_core_master::procedures::record::ProcedureEntry",
    ),
];

/// The name of `T` in the schema; `None` if `T` is no top-level type.
#[must_use]
pub fn name_of<T: ?Sized>() -> Option<&'static str> {
    name_of_path(type_name::<T>())
}

fn name_of_path(path: &str) -> Option<&'static str> {
    let own = [
        ("hello", type_name::<hello::Hello>()),
        ("agent-to-master", type_name::<agents::ToMaster>()),
        ("master-to-agent", type_name::<agents::ToAgent>()),
        ("scheduler-to-master", type_name::<schedulers::ToMaster>()),
        (
            "master-to-scheduler",
            type_name::<schedulers::ToScheduler>(),
        ),
        ("executor-to-agent", type_name::<executor::ToAgent>()),
        ("agent-to-executor", type_name::<executor::Event>()),
        ("agent-file", type_name::<agent::Write>()),
        ("scheduler-file", type_name::<scheduler::Write>()),
        ("execute-request", type_name::<execute::Request>()),
        ("execute-snapshot", type_name::<execute::Execute>()),
        (
            "scheduler-transaction",
            type_name::<replicated::Transaction>(),
        ),
    ];
    let mut all = own.into_iter().chain(OF_MASTERS);
    all.find(|(_, known)| *known == path).map(|(name, _)| name)
}
