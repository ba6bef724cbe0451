//! The HTTP endpoints of a master.

use super::master::MasterHttp;
use super::{api, masters, mesos, operator};
use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use tepui_core::invariant::Cost;
use tepui_http::server::Routes;
use tepui_process::http::reply::not_found;
use tepui_process::http::{ending, invariants};

/// All endpoints of a master except the scheduler API.
pub fn of_master(master: &MasterHttp) -> Routes {
    Routes::new()
        .route("/debug/invariants", get(check))
        .with_state(master.clone())
        .merge(operator::router(master.clone()))
        .merge(mesos::router(master))
        .merge(super::export::router(master.clone()))
        .merge(super::host_addresses::router(master.clone()))
        .merge(masters::router(master.clone()))
        .merge(crate::security::router(master.clone()))
        .merge(crate::secrets::router(master.clone()))
        .merge(crate::images::router(master.clone()))
        .merge(crate::backups::router(master.clone()))
        .merge(crate::notify::router(master.clone()))
        .merge(api::router(master.clone()))
        .merge(api::oci::router(master.clone()))
        .map(|router| router.fallback(async || not_found()))
}

async fn check(State(master): State<MasterHttp>) -> Response {
    let violations = master.node.inspect(|node| node.check(Cost::Linear)).await;
    violations.map_or_else(ending, |found| invariants(&found))
}
