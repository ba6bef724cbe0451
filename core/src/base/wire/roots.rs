//! Lists the top-level types that nodes send as messages or store on disk, with their names in the
//! wire schema. Types that occur only inside these are not listed.

use crate::frameworks::{batch, execute, service};
use crate::message::{agent as agents, executor, hello, replicated, scheduler as schedulers};
use crate::registry::{Batch, snapshot};
use crate::{agent, log, master, scheduler};
use core::any::type_name;

macro_rules! roots {
    ($($name:literal $type:ty;)*) => {
        /// The name of `T` in the schema; `None` if `T` is not listed here.
        pub(super) fn name_of<T: ?Sized>() -> Option<&'static str> {
            let all = [$(($name, type_name::<$type>())),*];
            let found = all.into_iter().find(|(_, known)| *known == type_name::<T>());
            found.map(|(name, _)| name)
        }

        /// Passes all these types to `tracer`, which records their encoding.
        #[cfg(test)]
        pub(super) fn trace(tracer: &mut tepui_schema::Tracer) {
            $(tracer.trace::<$type>($name);)*
        }
    };
}

roots! {
    "hello" hello::Hello;
    "between-masters" log::Message;
    "agent-to-master" agents::ToMaster;
    "master-to-agent" agents::ToAgent;
    "scheduler-to-master" schedulers::ToMaster;
    "master-to-scheduler" schedulers::ToScheduler;
    "executor-to-agent" executor::ToAgent;
    "agent-to-executor" executor::Event;
    "master-file" log::Write;
    "registry-record" Batch;
    "registry-snapshot" snapshot::Record<'static>;
    "agent-file" agent::Write;
    "scheduler-file" scheduler::Write;
    "batch-record" batch::record::Record;
    "batch-snapshot" batch::record::Snapshot;
    "execute-request" execute::Request;
    "execute-snapshot" execute::Execute;
    "service-request" service::Request;
    "service-record" service::record::Record;
    "service-snapshot" service::record::Snapshot;
    "scheduler-transaction" replicated::Transaction;
    "procedure-entry" master::ProcedureEntry;
}
