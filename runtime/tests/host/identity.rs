//! Instances with an identity, and the names on the cluster network.
