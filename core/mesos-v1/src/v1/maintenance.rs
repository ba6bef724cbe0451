//! Maintenance schedules.

use crate::v1::{MachineId, Unavailability};

message! {
    Window {
        repeated machine_ids: MachineId = 1;
        required unavailability: Unavailability = 2;
    }

    Schedule {
        repeated windows: Window = 1;
    }

    ClusterStatus {
        repeated draining_machines: cluster_status::DrainingMachine = 1;
        repeated down_machines: MachineId = 2;
    }
}

/// Types nested in [`ClusterStatus`].
pub mod cluster_status {
    use crate::v1::{self, MachineId};

    message! {
        DrainingMachine {
            required id: MachineId = 1;
            repeated statuses: v1::allocator::InverseOfferStatus = 2;
        }
    }
}
