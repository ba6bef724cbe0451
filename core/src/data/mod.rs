//! Plain data types: the cluster model, and the messages that nodes send to each other.

pub mod ballot;
pub mod message;
pub mod model;
pub mod procedure;
pub mod resources;
pub mod settings;
