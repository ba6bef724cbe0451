//! The libprocess messages that differ from those of the v1 API. The messages nested in them have
//! the same encoding as in v1.

use tepui_mesos::v1::scheduler::{OfferConstraints, call};
use tepui_mesos::v1::{
    AgentId, ExecutorId, FrameworkId, FrameworkInfo, MasterInfo, Offer, TaskStatus,
};

message! {
    /// A call with only the fields that `SUBSCRIBE` needs. All other calls are decoded as calls of
    /// the v1 API.
    Call {
        optional framework_id: FrameworkId = 1;
        optional r#type: call::Type = 2;
        optional subscribe: Subscribe = 3;
    }

    /// The body of a `SUBSCRIBE` call. It differs from v1's `Subscribe`, which has no `force` field
    /// and numbers the subsequent fields differently.
    Subscribe {
        required framework_info: FrameworkInfo = 1;
        optional force: bool = 2;
        repeated suppressed_roles: String = 3;
        optional offer_constraints: OfferConstraints = 4;
    }

    /// Tells a driver that its framework is registered. The message `FrameworkReregistered` has the
    /// same fields, and is also encoded with this type.
    FrameworkRegistered {
        required framework_id: FrameworkId = 1;
        required master_info: MasterInfo = 2;
    }

    ResourceOffers {
        repeated offers: Offer = 1;
        repeated pids: String = 2;
    }

    StatusUpdateMessage {
        required update: StatusUpdate = 1;
        optional pid: String = 2;
    }

    StatusUpdate {
        required framework_id: FrameworkId = 1;
        optional executor_id: ExecutorId = 2;
        optional agent_id: AgentId = 3;
        required status: TaskStatus = 4;
        required timestamp: f64 = 5;
        optional uuid: Vec<u8> = 6;
    }

    /// A message from an executor to its framework. `FrameworkToExecutor` messages use this type
    /// too.
    ExecutorToFramework {
        required agent_id: AgentId = 1;
        required framework_id: FrameworkId = 2;
        required executor_id: ExecutorId = 3;
        required data: Vec<u8> = 4;
    }

    ExitedExecutor {
        required agent_id: AgentId = 1;
        required framework_id: FrameworkId = 2;
        required executor_id: ExecutorId = 3;
        required status: i32 = 4;
    }

    FrameworkError {
        required message: String = 2;
    }

    /// One step of a login. This type is also used for the other login messages, because each of
    /// them has one string as its first field, or is empty.
    AuthenticationStep {
        optional data: String = 1;
    }
}
