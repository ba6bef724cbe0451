//! `tepui service` and `tepui cron` on clusters of real processes.

mod access;
mod api;
mod chronos;
mod discovery;
mod failover;
mod jepsen;
mod marathon;
mod masters;
mod pages;
mod site;
