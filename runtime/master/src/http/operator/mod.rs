//! The v1 operator API of a master: `POST /api/v1`.
//!
//! Reads are answered from a snapshot of the node, on a separate thread. Writes are sent to the
//! node, which answers once they are durable.

pub mod calls;
pub mod document;
pub mod events;
pub mod lists;
pub mod requests;
mod rights;
pub mod settings;
mod stream;

pub use events::Events;
pub use requests::{Outcome, Requests};

use super::api::audit;
use super::cluster::Cluster;
use super::leader::to_leader;
use super::master::MasterHttp;
use super::mesos;
use super::visible;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use document::Document;
use std::time::Duration;
use tepui_core::access::Action;
use tepui_core::message::operator;
use tepui_core::model::OperatorState;
use tepui_core_master::leading::MaintenanceStatus;
use tepui_core_master::{Input, MasterNode};
use tepui_http::server::Routes;
use tepui_mesos::convert::agent::master_to_v1;
use tepui_mesos::convert::operation;
use tepui_mesos::convert::time::wall_to_seconds;
use tepui_mesos::media::{self, Codec, Headers, Refusal};
use tepui_mesos::v1::master::{
    Call, Response as Answer, call::Type, response, response::Type as T,
};
use tepui_process::access::Caller;
use tepui_process::http::body::Bodies;
use tepui_process::http::file_query::Portion;
use tepui_process::http::refusal::{IntoAnswer, media_headers};
use tepui_process::http::reply::{empty, text};
use tepui_process::http::{body, ending, process};

/// How long a call's body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// The v1 operator API, under each of its paths.
pub fn router(master: MasterHttp) -> Routes {
    let mut router = Routes::new();
    for prefix in ["", "/master"] {
        for name in ["/api/v1", "/api/v1/", "/api/v1/operator"] {
            router = router.route(&format!("{prefix}{name}"), any(serve));
        }
    }
    router.with_state(master)
}

async fn serve(State(master): State<MasterHttp>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let path = path_and_query(&head);
    if let Some(elsewhere) = master.elsewhere(path) {
        return elsewhere;
    }
    match read(&master.bodies, &head, body).await {
        Err(refused) => refused,
        Ok((call, kind)) => match media::negotiate(media_headers(&head.headers)) {
            Err(refusal) => refusal.into_answer(),
            Ok(media) => answer(&master, &head, call, kind, media.answer).await,
        },
    }
}

fn path_and_query(head: &Parts) -> &str {
    head.uri
        .path_and_query()
        .map_or("/", |whole| whole.as_str())
}

/// Reads and checks a call. As in Mesos, the `Accept` header is checked only after that.
async fn read(bodies: &Bodies, head: &Parts, body: Body) -> Result<(Call, Type), Response> {
    if head.method != Method::POST {
        return Err(Refusal::method("POST", head.method.as_str()).into_answer());
    }
    let headers = Headers {
        accept: None,
        ..media_headers(&head.headers)
    };
    let media = media::negotiate(headers).map_err(IntoAnswer::into_answer)?;
    let body = bodies.read(body, BODY_TIMEOUT).await?;
    let decoding = body::aside(body.len(), move || media.request.decode::<Call>(&body));
    let call = decoding.await?.map_err(IntoAnswer::into_answer)?;
    let kind = calls::check(&call).map_err(IntoAnswer::into_answer)?;
    Ok((call, kind))
}

async fn answer(
    master: &MasterHttp,
    head: &Parts,
    call: Call,
    kind: Type,
    codec: Codec,
) -> Response {
    if let Some((action, object)) = rights::of_call(kind)
        && let Err(refused) = Caller::in_head(head).require(action, &object)
    {
        return refused;
    }
    match calls::request(&call) {
        Err(refusal) => refusal.into_answer(),
        Ok(Some(request)) => master.ask(request, head).await,
        Ok(None) => answer_here(master, head, call, kind, codec).await,
    }
}

/// Handles an operator call that this HTTP layer answers itself, without sending it as a request to
/// the master's state machine.
async fn answer_here(
    master: &MasterHttp,
    head: &Parts,
    call: Call,
    kind: Type,
    codec: Codec,
) -> Response {
    let list = |kind, number, write| of_cluster(master, head, codec, (kind, number, write));
    match kind {
        Type::Subscribe => stream::subscribe(master, head, codec).await,
        Type::SetLoggingLevel => {
            let wanted = call.set_logging_level.unwrap_or_default();
            process::set_logging_level(&master.logging, &wanted)
        }
        // A master has no directories to list.
        Type::ListFiles => text(StatusCode::NOT_FOUND, ""),
        Type::ReadFile => read_file(master, call, codec).await,
        Type::GetHealth => encoded(codec, T::GetHealth, |answer| {
            answer.get_health = Some(process::health());
        }),
        Type::GetFlags => encoded(codec, T::GetFlags, |answer| {
            answer.get_flags = Some(process::flags(&master.about.flags));
        }),
        Type::GetVersion => encoded(codec, T::GetVersion, |answer| {
            answer.get_version = Some(process::version());
        }),
        Type::GetLoggingLevel => encoded(codec, T::GetLoggingLevel, |answer| {
            answer.get_logging_level = Some(process::logging_level(&master.logging));
        }),
        Type::GetMetrics => metrics(master, head, codec).await,
        Type::GetMaster
        | Type::GetWeights
        | Type::GetQuota
        | Type::GetMaintenanceSchedule
        | Type::GetMaintenanceStatus => of_settings(master, head, kind, codec).await,
        Type::GetOperations => operations(master, head, codec).await,
        Type::GetState => list(T::GetState, 9, lists::state).await,
        Type::GetAgents => list(T::GetAgents, 10, lists::agents).await,
        Type::GetFrameworks => list(T::GetFrameworks, 11, lists::frameworks).await,
        Type::GetExecutors => list(T::GetExecutors, 12, lists::executors).await,
        Type::GetTasks => list(T::GetTasks, 13, lists::tasks).await,
        Type::GetRoles => list(T::GetRoles, 14, lists::roles).await,
        // The remaining call types are not handled here: all changes go to the master's state
        // machine. They are listed explicitly so that a new call type causes a compile error.
        Type::Unknown
        | Type::UpdateWeights
        | Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume
        | Type::UpdateMaintenanceSchedule
        | Type::StartMaintenance
        | Type::StopMaintenance
        | Type::DrainAgent
        | Type::DeactivateAgent
        | Type::ReactivateAgent
        | Type::UpdateQuota
        | Type::SetQuota
        | Type::RemoveQuota
        | Type::Teardown
        | Type::MarkAgentGone => empty(StatusCode::NOT_IMPLEMENTED),
    }
}

/// Builds and encodes an operator API response of type `kind`. `fill` sets the response field that
/// corresponds to that type.
fn encoded(codec: Codec, kind: T, fill: impl FnOnce(&mut Answer)) -> Response {
    let mut answer = Answer {
        r#type: Some(kind),
        ..Answer::default()
    };
    fill(&mut answer);
    written(codec, codec.encode(&answer))
}

fn written(codec: Codec, body: Vec<u8>) -> Response {
    ([(header::CONTENT_TYPE, codec.media_type())], body).into_response()
}

async fn read_file(master: &MasterHttp, call: Call, codec: Codec) -> Response {
    let wanted = call.read_file.unwrap_or_default();
    let path = wanted.path.unwrap_or_default();
    let portion = Portion::new(wanted.offset, wanted.length);
    match mesos::files::portion(master, &path, portion).await {
        Err(refused) => refused,
        Ok((data, size)) => encoded(codec, T::ReadFile, |answer| {
            answer.read_file = Some(response::ReadFile {
                size: Some(size),
                data: Some(data),
            });
        }),
    }
}

async fn metrics(master: &MasterHttp, head: &Parts, codec: Codec) -> Response {
    let Some(metrics) = mesos::metrics::all(master, &Caller::in_head(head)).await else {
        return ending();
    };
    encoded(codec, T::GetMetrics, |answer| {
        answer.get_metrics = Some(process::metrics(metrics));
    })
}

async fn operations(master: &MasterHttp, head: &Parts, codec: Codec) -> Response {
    let read = |node: &MasterNode| Some(node.leading()?.operations());
    match master.read_as_leader(path_and_query(head), read).await {
        Err(elsewhere) => elsewhere,
        Ok(reports) => encoded(codec, T::GetOperations, |answer| {
            let caller = Caller::in_head(head);
            let own = reports.iter().filter(|report| {
                let mut items = Action::of_operation(&report.operation).1.iter();
                items.all(|item| visible::resource(caller.rights(), item))
            });
            let operations = own.map(operation::report_to_v1).collect();
            answer.get_operations = Some(response::GetOperations { operations });
        }),
    }
}

/// Answers calls about the operators' settings and about the leader.
async fn of_settings(master: &MasterHttp, head: &Parts, kind: Type, codec: Codec) -> Response {
    let start_time = master.about.started_at;
    let caller = Caller::in_head(head);
    let read = master.read_as_leader(path_and_query(head), move |node| {
        let leading = node.leading()?;
        let about_leader = response::GetMaster {
            master_info: Some(master_to_v1(leading.me())),
            start_time: Some(start_time),
            elected_time: Some(wall_to_seconds(leading.elected_at())),
        };
        let mut state = node.registry().operator().clone();
        visible::filter_settings(caller.rights(), &mut state);
        Some((about_leader, state, visible::maintenance(&caller, leading)))
    });
    match read.await {
        Err(elsewhere) => elsewhere,
        Ok((leader, state, status)) => {
            written(codec, codec.encode(&setting(kind, leader, &state, &status)))
        }
    }
}

fn setting(
    kind: Type,
    leader: response::GetMaster,
    state: &OperatorState,
    status: &MaintenanceStatus,
) -> Answer {
    let mut answer = Answer::default();
    answer.r#type = Some(match kind {
        Type::GetWeights => {
            let weight_infos = settings::weights(state);
            if !weight_infos.is_empty() {
                answer.get_weights = Some(response::GetWeights { weight_infos });
            }
            response::Type::GetWeights
        }
        Type::GetQuota => {
            let status = Some(settings::quotas(state));
            answer.get_quota = Some(response::GetQuota { status });
            response::Type::GetQuota
        }
        Type::GetMaintenanceSchedule => {
            let schedule = Some(settings::schedule(state));
            answer.get_maintenance_schedule = Some(response::GetMaintenanceSchedule { schedule });
            response::Type::GetMaintenanceSchedule
        }
        Type::GetMaintenanceStatus => {
            let status = Some(settings::machines(status));
            answer.get_maintenance_status = Some(response::GetMaintenanceStatus { status });
            response::Type::GetMaintenanceStatus
        }
        _ => {
            answer.get_master = Some(leader);
            response::Type::GetMaster
        }
    });
    answer
}

/// Describes how to answer a call that lists objects: the response type, the protobuf field number
/// of the list in the response, and the function that writes that field.
type List = (T, u32, fn(&Cluster, &mut Document));

/// Handles the calls that list agents, frameworks, executors and tasks.
async fn of_cluster(master: &MasterHttp, head: &Parts, codec: Codec, list: List) -> Response {
    let taken = match master.snapshot(path_and_query(head)).await {
        Ok(taken) => taken,
        Err(elsewhere) => return elsewhere,
    };
    let ((kind, number, write), caller) = (list, Caller::in_head(head));
    let writing = tepui_spawn::spawn_blocking(move || {
        let cluster = taken.sums(&caller);
        // The field has the same name as the type, in lower case.
        let name = kind.name().to_lowercase();
        let body = Document::write(codec, |document| {
            document.enumeration(("type", 1), (kind.name(), kind as i32));
            document.part((&name, number), |part| write(&cluster, part));
        });
        written(codec, body)
    });
    writing.await.unwrap_or_else(|_| ending())
}

impl MasterHttp {
    /// Runs `read` on the node. `read` returns `None` unless this master is the leader.
    ///
    /// # Errors
    /// The response to a request for `path`, if this master is not the leader or is shutting down.
    pub async fn read_as_leader<V: Send + 'static>(
        &self,
        path: &str,
        read: impl FnOnce(&MasterNode) -> Option<V> + Send + 'static,
    ) -> Result<V, Response> {
        let found = self.node.inspect(read).await.ok_or_else(ending)?;
        found.ok_or_else(|| to_leader(None, path))
    }

    /// Sends a change to the node if the caller may make it, and waits until it is durable or
    /// rejected.
    pub async fn ask(&self, request: operator::Request, head: &Parts) -> Response {
        if let Err(why) = self.authorize(&Caller::in_head(head), &request).await {
            return text(StatusCode::FORBIDDEN, format!("{why}\n"));
        }
        let Some(mut expected) = self.requests.expect_answer() else {
            let why = "Too many requests are waiting; try again";
            return text(StatusCode::SERVICE_UNAVAILABLE, why);
        };
        let id = expected.id;
        let done = audit::describe(&request);
        if !self.node.input(Input::Operator { id, request }).await {
            return ending();
        }
        let answer = expected.answered().await;
        if let Some(Ok(_)) = answer {
            audit::record(&self.mirror, &audit::caller(head), &done);
        }
        match answer {
            None => ending(),
            Some(Ok(operator::Answer::Done)) => empty(StatusCode::OK),
            // As in Mesos, which answers without waiting for the agent.
            Some(Ok(operator::Answer::Accepted)) => empty(StatusCode::ACCEPTED),
            Some(Err(operator::Refusal::NotLeading { leader })) => {
                to_leader(leader.as_ref(), path_and_query(head))
            }
            Some(Err(why)) => why.into_answer(),
        }
    }
}
