//! Clusters that `tepui init` has made: names, rights and secrets.
mod transport;

mod agent;
mod init;
mod peers;

mod authority;
mod commands;
mod gate;
mod rotation;
mod secrets;
mod trust;
mod views;
