//! Tests the API on a real scheduler without a cluster. Deployments start, but their tasks never
//! receive offers.

mod audit;
mod definitions;
mod deploy_rights;
mod hints;
mod named;
mod network;
mod orders;
mod pods;
mod readers;
mod refusals;
mod requests;
mod rights;
mod routing;
mod setup;

use crate::marathon::Settings;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request};
use axum::response::Response;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use serde_json::Value;
use tepui_apps::{Config, Services};
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated};
use tepui_core::time::{Now, Time, Wall};
use tepui_process::access::{Caller, Identity};

struct Api(Router);

#[derive(Debug)]
struct Reply {
    status: u16,
    headers: HeaderMap,
    text: String,
    json: Value,
}

impl Api {
    fn start() -> Api {
        Api::of(Api::instance())
    }

    fn of(instance: crate::instance::Instance<Services>) -> Api {
        let router = crate::marathon::start(instance, Settings::default());
        Api(router.layer(axum::Extension(Caller::of(Identity::open()))))
    }

    fn instance() -> crate::instance::Instance<Services> {
        let config = Config {
            role: Role::new("web").unwrap(),
            ..Config::default()
        };
        let now = Now {
            mono: Time::from_nanos(0),
            wall: Wall(0),
        };
        let services =
            Services::restore(&config, now, 1, Rng::from_seed(1, "api"), &Entries::new());
        crate::instance::alone("leader:8080", services.unwrap())
    }

    /// Sends a request. `line` is the method and the path, separated by a space.
    async fn open(&self, line: &str, body: String) -> Response {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path);
        let request = request.body(Body::from(body)).unwrap();
        TowerToHyperService::new(self.0.clone())
            .call(request)
            .await
            .unwrap()
    }

    async fn send(&self, line: &str, body: impl ToString) -> Reply {
        let (head, body) = self.open(line, body.to_string()).await.into_parts();
        let bytes = to_bytes(body, usize::MAX).await.unwrap();
        Reply {
            status: head.status.as_u16(),
            headers: head.headers,
            text: String::from_utf8(bytes.to_vec()).unwrap(),
            json: serde_json::from_slice(&bytes).unwrap_or_default(),
        }
    }

    /// The JSON of an answer that must have this status.
    async fn expect(&self, status: u16, line: &str, body: impl ToString) -> Value {
        let body = body.to_string();
        let reply = self.send(line, &body).await;
        assert_eq!(reply.status, status, "{line} {body}: {}", reply.text);
        reply.json
    }

    async fn get(&self, path: &str) -> Value {
        self.expect(200, &format!("GET {path}"), "").await
    }

    async fn app(&self, id: &str) -> Value {
        self.get(&format!("/v2/apps/{id}")).await["app"].take()
    }
}
