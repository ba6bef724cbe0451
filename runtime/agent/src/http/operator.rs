//! The v1 operator API of an agent: `POST /api/v1`.

use super::AgentHttp;
use super::answer::{encoded, inner, invalid, refused};
use super::containers::{self, Sender};
use super::needs::{CallNeed, forbidden, of_call};
use super::paths::PathError;
use super::visible::OF_STATE;
use super::{convert, lists, metrics, providers};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use std::time::Duration;
use tepui_core::access::{Action, Object};
use tepui_core::resources::Role;
use tepui_mesos::convert::{ids, operation, time};
use tepui_mesos::media::{Media, Refusal, negotiate_streaming};
use tepui_mesos::v1;
use tepui_mesos::v1::agent::{Call, Response as Answer, call, call::Type, response};
use tepui_process::access::Caller;
use tepui_process::http::file_query::Portion;
use tepui_process::http::hangup::Hangup;
use tepui_process::http::refusal::{IntoAnswer, media_headers};
use tepui_process::http::reply::empty;
use tepui_process::http::{body, ending, process};

/// How long a call's body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Handles one HTTP call to the agent's operator API.
pub async fn serve(State(agent): State<AgentHttp>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let sender = Sender::in_head(&head);
    // Reject a caller that has no permissions at all. Another agent's certificate, for example,
    // authenticates the caller but grants nothing.
    if sender.caller.rights().may.is_empty()
        && sender.caller.rights().acls.is_none()
        && let Err(refused) = sender.caller.require(Action::ViewCluster, &Object::CLUSTER)
    {
        return refused;
    }
    if head.method != Method::POST {
        return Refusal::method("POST", head.method.as_str()).into_answer();
    }
    let media = match negotiate_streaming(media_headers(&head.headers)) {
        Ok(media) => media,
        Err(refusal) => return refusal.into_answer(),
    };
    if media.request_streams {
        return containers::attach_input(&agent, &sender, media, body).await;
    }
    let body = match agent.bodies.read(body, BODY_TIMEOUT).await {
        Ok(body) => body,
        Err(refused) => return refused,
    };
    let decoding = body::aside(body.len(), move || media.request.decode::<Call>(&body));
    let answered = match decoding.await {
        Ok(Ok(call)) => {
            let hangup = head.extensions.get::<Hangup>().cloned();
            answer(&agent, &sender, call, media, hangup.unwrap_or_default()).await
        }
        Ok(Err(refusal)) => Err(refusal),
        Err(ending) => return ending,
    };
    answered.unwrap_or_else(IntoAnswer::into_answer)
}

async fn answer(
    agent: &AgentHttp,
    sender: &Sender,
    call: Call,
    media: Media,
    hangup: Hangup,
) -> Result<Response, Refusal> {
    let kind = call
        .r#type
        .ok_or_else(|| invalid("Expecting 'type' to be present"))?;
    let caller = &sender.caller;
    let need = of_call(kind);
    if sender.executor.is_some() && !matches!(need, CallNeed::Container(..)) {
        let what = format!(
            "send {}, only calls about its nested containers",
            kind.name()
        );
        let why = caller.forbid(Action::ViewCluster, &Object::CLUSTER, &what);
        return Err(forbidden(why));
    }
    need.check(caller)?;
    if media.answer_streams
        && !matches!(
            kind,
            Type::LaunchNestedContainerSession | Type::AttachContainerOutput
        )
    {
        let text = format!(
            "Streaming response is not supported for {} call",
            kind.name()
        );
        return Err(refused(StatusCode::NOT_ACCEPTABLE, text));
    }
    match kind {
        Type::SetLoggingLevel => {
            let wanted = inner(call.set_logging_level, "set_logging_level")?;
            Ok(process::set_logging_level(&agent.logging, &wanted))
        }
        Type::LaunchNestedContainer
        | Type::WaitNestedContainer
        | Type::KillNestedContainer
        | Type::RemoveNestedContainer
        | Type::LaunchNestedContainerSession
        | Type::AttachContainerInput
        | Type::AttachContainerOutput
        | Type::LaunchContainer
        | Type::WaitContainer
        | Type::KillContainer
        | Type::RemoveContainer => {
            containers::serve(agent, sender, kind, call, media, hangup).await
        }
        Type::AddResourceProviderConfig
        | Type::UpdateResourceProviderConfig
        | Type::RemoveResourceProviderConfig
        | Type::MarkResourceProviderGone => providers::serve(kind, call),
        Type::PruneImages => prune_images(agent, call).await,
        Type::Unknown => Err(refused(StatusCode::NOT_IMPLEMENTED, "")),
        _ => Ok(encoded(
            media.answer,
            &read(agent, caller, kind, call).await?,
        )),
    }
}

/// Handles the operator API calls that only read state.
async fn read(
    agent: &AgentHttp,
    caller: &Caller,
    kind: Type,
    call: Call,
) -> Result<Answer, Refusal> {
    let mut answer = Answer::default();
    let answered = match kind {
        Type::GetHealth => {
            answer.get_health = Some(process::health());
            response::Type::GetHealth
        }
        Type::GetFlags => {
            answer.get_flags = Some(process::flags(&agent.flags));
            response::Type::GetFlags
        }
        Type::GetVersion => {
            answer.get_version = Some(process::version());
            response::Type::GetVersion
        }
        Type::GetMetrics => {
            inner(call.get_metrics, "get_metrics")?;
            answer.get_metrics = Some(process::metrics(metrics::all(agent).await));
            response::Type::GetMetrics
        }
        Type::GetLoggingLevel => {
            answer.get_logging_level = Some(process::logging_level(&agent.logging));
            response::Type::GetLoggingLevel
        }
        Type::ListFiles => {
            answer.list_files = Some(list_files(agent, caller, call).await?);
            response::Type::ListFiles
        }
        Type::ReadFile => {
            answer.read_file = Some(read_file(agent, caller, call).await?);
            response::Type::ReadFile
        }
        Type::GetOperations => {
            answer.get_operations = Some(get_operations(agent, caller).await);
            response::Type::GetOperations
        }
        Type::GetResourceProviders => {
            answer.get_resource_providers = Some(response::GetResourceProviders::default());
            response::Type::GetResourceProviders
        }
        Type::GetAgent => {
            answer.get_agent = Some(get_agent(agent).await);
            response::Type::GetAgent
        }
        _ => return state(agent, caller, kind, call.get_containers).await,
    };
    answer.r#type = Some(answered);
    Ok(answer)
}

async fn get_operations(agent: &AgentHttp, caller: &Caller) -> response::GetOperations {
    let read = agent.node.inspect(|node| {
        let checkpoint = node.checkpoint();
        let reports: Vec<_> = checkpoint.operations.values().cloned().collect();
        (checkpoint.agent_id.clone(), reports)
    });
    let (id, reports) = read.await.unwrap_or_default();
    let operations = reports
        .iter()
        .filter(|report| {
            let (_, resources) = Action::of_operation(&report.operation);
            let mut roles = resources.iter().map(|item| Object {
                role: item.kind.reserved_role().map(Role::as_str),
                ..Object::CLUSTER
            });
            roles.all(|role| caller.may(Action::ViewRoles, &role))
        })
        .map(|report| v1::Operation {
            agent_id: id.as_ref().map(ids::agent_id_to_v1),
            ..operation::report_to_v1(report)
        });
    response::GetOperations {
        operations: operations.collect(),
    }
}

async fn get_agent(agent: &AgentHttp) -> response::GetAgent {
    let drain = agent
        .node
        .inspect(tepui_core::agent::AgentNode::drain)
        .await
        .flatten();
    let history = agent.history.lock();
    let id = history.agent_id.as_ref();
    response::GetAgent {
        agent_info: history.info.as_ref().map(|info| convert::agent(info, id)),
        drain_config: drain.map(|drain| convert::drain_config(&drain)),
        estimated_drain_start_time: drain.map(|drain| time::wall_to_v1(drain.since)),
    }
}

/// Handles the API calls that list what runs on this agent, such as its containers, executors and
/// tasks.
async fn state(
    agent: &AgentHttp,
    caller: &Caller,
    kind: Type,
    asked: Option<call::GetContainers>,
) -> Result<Answer, Refusal> {
    let agent = agent.clone();
    let caller = caller.clone();
    let building = tepui_spawn::spawn_blocking(move || {
        let actions = match kind {
            Type::GetContainers => &[Action::ViewContainers],
            Type::GetExecutors => &[Action::ViewExecutors],
            Type::GetTasks => &[Action::ViewTasks],
            _ => OF_STATE,
        };
        let history = agent.visible(caller.rights(), actions);
        let mut answer = Answer::default();
        let answered = match kind {
            Type::GetState => {
                answer.get_state = Some(response::GetState {
                    get_tasks: Some(lists::tasks(&history)),
                    get_executors: Some(lists::executors(&history)),
                    get_frameworks: Some(lists::frameworks(&history)),
                });
                response::Type::GetState
            }
            Type::GetTasks => {
                answer.get_tasks = Some(lists::tasks(&history));
                response::Type::GetTasks
            }
            Type::GetExecutors => {
                answer.get_executors = Some(lists::executors(&history));
                response::Type::GetExecutors
            }
            Type::GetFrameworks => {
                answer.get_frameworks = Some(lists::frameworks(&history));
                response::Type::GetFrameworks
            }
            Type::GetContainers => {
                let asked = asked.unwrap_or_default();
                let list = lists::containers(&agent, &caller, &history, &asked);
                // Like Mesos, omit the field if there are no containers.
                answer.get_containers = (!list.containers.is_empty()).then_some(list);
                response::Type::GetContainers
            }
            _ => return Err(refused(StatusCode::NOT_IMPLEMENTED, "")),
        };
        answer.r#type = Some(answered);
        Ok(answer)
    });
    building
        .await
        .unwrap_or_else(|_| Err(refused(ending().status(), "this node is ending")))
}

pub(super) fn path_refusal(error: &PathError) -> Refusal {
    match error {
        PathError::NotFound => refused(StatusCode::NOT_FOUND, ""),
        PathError::Forbidden(why) => forbidden(why.clone()),
        PathError::Invalid(why) => Refusal::bad(*why),
        PathError::Failed(error) => {
            refused(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}.\n"))
        }
    }
}

/// Deletes all images that no container uses.
async fn prune_images(agent: &AgentHttp, call: Call) -> Result<Response, Refusal> {
    // Treat a missing `prune_images` field as empty, because Mesos also accepts the call without
    // it.
    let wanted = call.prune_images.unwrap_or_default();
    let roots = agent.executors.settings().roots.clone();
    let excluded: Result<Vec<_>, String> = wanted
        .excluded_images
        .iter()
        .map(|image| roots.reference_of(image))
        .collect();
    let excluded = excluded.map_err(|error| invalid(&format!("excluded_images: {error}")))?;
    let pruned = tepui_spawn::spawn_blocking(move || roots.prune(&excluded)).await;
    match pruned.unwrap_or_else(|panic| Err(panic.to_string())) {
        Ok(()) => Ok(empty(StatusCode::OK)),
        Err(error) => Err(refused(StatusCode::INTERNAL_SERVER_ERROR, error)),
    }
}

async fn list_files(
    agent: &AgentHttp,
    caller: &Caller,
    call: Call,
) -> Result<response::ListFiles, Refusal> {
    let path = inner(call.list_files, "list_files")?
        .path
        .unwrap_or_default();
    let listed = agent.list(caller, path).await;
    let entries = listed.map_err(|error| path_refusal(&error))?;
    let file_infos = entries.into_iter().map(|entry| v1::FileInfo {
        path: Some(entry.path),
        nlink: i32::try_from(entry.links).ok(),
        size: Some(entry.size),
        mtime: Some(v1::TimeInfo {
            nanoseconds: Some(entry.modified.saturating_mul(1_000_000_000)),
        }),
        mode: Some(entry.mode),
        uid: Some(entry.user),
        gid: Some(entry.group),
    });
    Ok(response::ListFiles {
        file_infos: file_infos.collect(),
    })
}

async fn read_file(
    agent: &AgentHttp,
    caller: &Caller,
    call: Call,
) -> Result<response::ReadFile, Refusal> {
    let wanted = inner(call.read_file, "read_file")?;
    let portion = Portion::new(wanted.offset, wanted.length);
    let read = agent
        .portion(caller, wanted.path.unwrap_or_default(), portion, false)
        .await;
    let read = read.map_err(|error| path_refusal(&error))?;
    Ok(response::ReadFile {
        size: Some(read.size),
        data: Some(read.piece.bytes),
    })
}
