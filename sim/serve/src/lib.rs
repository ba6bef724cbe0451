//! Answers the scheduler API on a real port, from a simulated cluster.
