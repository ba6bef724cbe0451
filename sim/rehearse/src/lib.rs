//! Plays a change on a simulated copy of a cluster.
