//! `/v2/balancers`: registers load balancers, which must stop routing to a task before the
//! scheduler kills it. Marathon has no such path.

use super::call::{Answer, Call, json};
use crate::marathon::write;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use tepui_core::ids::TaskId;
use tepui_formats::marathon::read::Problems;
use tepui_services::{PathId, Request, Traffic};

pub async fn list(call: &Call) -> Answer {
    let balancers = call.read(|services, _| services.balancers()).await?;
    Ok(json(write::object(|json| {
        json.objects("balancers", &balancers, |json, (name, unconfirmed)| {
            json.put("name", &**name);
            json.put("unconfirmedTasks", unconfirmed);
        });
    })))
}

pub async fn report(call: &Call) -> Answer {
    call.refuse_dry_run()?;
    let request = call.body(|body| {
        let problems = Problems::default();
        let root = problems.root(body);
        let name = root.at("name").required().string().unwrap_or_default();
        let removed = root.at("removed").strings();
        // Skip invalid task ids instead of rejecting the request. The ids of finished tasks are
        // ignored too.
        let removed = removed
            .iter()
            .filter_map(|id| TaskId::new(id).ok())
            .collect();
        let traffic = root.at("traffic");
        let apps = traffic.entries().filter_map(|(id, one)| {
            let rate = one.object()?.at("requestsPerSecond");
            let rate = rate.required().within(0.0, 1e12)?;
            let traffic = Traffic {
                rate_milli: (rate * 1000.0).ceil() as u64,
                open: one.at("open").count().unwrap_or(0).into(),
            };
            Some((PathId::parse(id).ok()?, traffic))
        });
        problems.or((name, removed, apps.collect::<Vec<_>>()))
    });
    let (name, removed, apps) = request.await?;
    let traffic = (!apps.is_empty()).then(|| Request::Traffic {
        name: name.clone(),
        apps,
    });
    call.ask(Request::Balancer { name, removed }).await?;
    if let Some(traffic) = traffic {
        call.ask(traffic).await?;
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}
