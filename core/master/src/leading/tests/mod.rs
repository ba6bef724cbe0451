//! Each test checks one behaviour: inputs, and the effects that they cause. All invariants are
//! checked after every input.

mod absence;
mod agents;
mod calls;
mod capabilities;
mod changes;
mod claims;
mod draining;
mod duplicates;
mod frameworks;
mod handovers;
mod harness;
mod identity;
mod kills;
mod launches;
mod limits;
mod lost_ends;
mod maintenance;
mod mounts;
mod offers;
mod operations;
mod operator;
mod oversubscription;
mod principals;
mod properties;
mod reconcile;
mod returning;
mod sharing;
mod steer;
mod steps;
mod stolen;
mod tasks;
mod waits;
mod wants;
mod whitelist;
