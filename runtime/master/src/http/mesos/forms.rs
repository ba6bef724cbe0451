//! Changes that operators make through the classic endpoints, as forms or JSON bodies. Each is
//! converted to the same request to the node as the corresponding call of the v1 API.

use super::tasks::List;
use crate::http::master::MasterHttp;
use crate::http::operator::{calls, settings};
use crate::http::visible;
use axum::extract::{Request as FormRequest, State};
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::Response;
use std::time::Duration;
use tepui_core::message::operator::Request;
use tepui_core::model::OperatorState;
use tepui_core::model::ResourceOperation;
use tepui_core_master::MasterNode;
use tepui_mesos::json::{self as codec, JsonError, Shown};
use tepui_mesos::media::Refusal;
use tepui_mesos::v1;
use tepui_mesos::v1::quota::QuotaRequest;
use tepui_process::access::Caller;
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{Answered, Parameters, json, method_not_allowed};

/// How long a body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// A request to an endpoint that only the leader serves.
struct Form {
    method: Method,
    head: Parts,
    /// The path and the query.
    whole: String,
    path: String,
    form_request: Parameters,
    body: Vec<u8>,
}

/// Reads an HTTP request into a `Form`. Returns an error response if another master leads, or if
/// the request's method is not in `allowed`.
async fn form(
    master: &MasterHttp,
    form_request: FormRequest,
    allowed: &[&str],
) -> Result<Form, Response> {
    let (head, body) = form_request.into_parts();
    let whole = head.uri.path_and_query();
    let whole = whole.map_or("/", |whole| whole.as_str()).to_owned();
    if let Some(elsewhere) = master.elsewhere(&whole) {
        return Err(elsewhere);
    }
    if !allowed.contains(&head.method.as_str()) {
        return Err(method_not_allowed(&head.method, allowed));
    }
    let body = master.bodies.read(body, BODY_TIMEOUT).await?;
    Ok(Form {
        method: head.method.clone(),
        whole,
        path: head.uri.path().to_owned(),
        form_request: Parameters::read(head.uri.query().unwrap_or_default()),
        body: body.to_vec(),
        head,
    })
}

impl Form {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Sends the converted request to the node and returns its answer.
    async fn ask(&self, master: &MasterHttp, request: Result<Request, Refusal>) -> Answered {
        let request = request.map_err(IntoAnswer::into_answer)?;
        Ok(master.ask(request, &self.head).await)
    }

    /// Responds with a view of the operators' settings.
    async fn show(
        &self,
        master: &MasterHttp,
        page: impl FnOnce(&OperatorState, Option<&str>) -> Response,
    ) -> Answered {
        let read = |node: &MasterNode| node.leading().map(|_| node.registry().operator().clone());
        let mut state = master.read_as_leader(&self.whole, read).await?;
        visible::filter_settings(Caller::in_head(&self.head).rights(), &mut state);
        Ok(page(&state, self.form_request.jsonp()))
    }
}

/// Handles `/quota` and `/quota/{role}`.
pub async fn quota(State(master): State<MasterHttp>, form_request: FormRequest) -> Answered {
    let form = form(&master, form_request, &["GET", "POST", "DELETE"]).await?;
    match form.method {
        Method::POST => {
            let request = match codec::decode::<QuotaRequest>(&form.body) {
                Ok(request) => calls::set_quota(&request),
                Err(error) => {
                    let body = form.text();
                    Err(Refusal::bad(format!(
                        "Failed to parse set quota request JSON '{body}': {error}"
                    )))
                }
            };
            form.ask(&master, request).await
        }
        Method::DELETE => {
            let request = role_of(&form.path).map(|role| Request::RemoveQuota {
                role,
                path: Some(form.path.clone()),
            });
            form.ask(&master, request).await
        }
        _ => {
            let page = |state: &OperatorState, jsonp: Option<&str>| {
                json(&Shown(&settings::quotas(state)), jsonp)
            };
            form.show(&master, page).await
        }
    }
}

/// The role after `/quota/` in a path.
fn role_of(path: &str) -> Result<String, Refusal> {
    let role = path.split_once("/quota/").map(|(_, role)| role);
    role.map(str::to_owned).ok_or_else(|| {
        Refusal::bad(format!(
            "Failed to remove quota for path '{path}': Expecting 'quota/<role>'"
        ))
    })
}

/// Handles the classic endpoint `/weights`, which reads (GET) or updates (PUT) the weights of
/// roles.
pub async fn weights(State(master): State<MasterHttp>, form_request: FormRequest) -> Answered {
    let form = form(&master, form_request, &["GET", "PUT"]).await?;
    if form.method == Method::PUT {
        let request = match codec::decode_list::<v1::WeightInfo>(&form.body) {
            Ok(weights) => Ok(calls::update_weights(&weights)),
            Err(error) => {
                let body = form.text();
                Err(Refusal::bad(format!(
                    "Failed to parse update weights request JSON '{body}': {error}"
                )))
            }
        };
        return form.ask(&master, request).await;
    }
    let page =
        |state: &OperatorState, jsonp: Option<&str>| json(&List(&settings::weights(state)), jsonp);
    form.show(&master, page).await
}

fn unreadable(error: &JsonError) -> Refusal {
    Refusal::bad(error.to_string())
}

/// Handles `/maintenance/schedule`.
pub async fn schedule(State(master): State<MasterHttp>, form_request: FormRequest) -> Answered {
    let form = form(&master, form_request, &["GET", "POST"]).await?;
    if form.method == Method::POST {
        let request = codec::decode::<v1::maintenance::Schedule>(&form.body)
            .map(|schedule| calls::schedule(&schedule));
        return form
            .ask(&master, request.map_err(|error| unreadable(&error)))
            .await;
    }
    let page = |state: &OperatorState, jsonp: Option<&str>| {
        json(&Shown(&settings::schedule(state)), jsonp)
    };
    form.show(&master, page).await
}

/// Handles `/maintenance/status`.
pub async fn machines(State(master): State<MasterHttp>, form_request: FormRequest) -> Answered {
    let form = form(&master, form_request, &["GET"]).await?;
    let caller = Caller::in_head(&form.head);
    let read = move |node: &MasterNode| Some(visible::maintenance(&caller, node.leading()?));
    let status = master.read_as_leader(&form.whole, read).await?;
    let shown = settings::machines(&status);
    Ok(json(&Shown(&shown), form.form_request.jsonp()))
}

/// Handles `/machine/down` and `/machine/up`.
pub async fn machine(State(master): State<MasterHttp>, form_request: FormRequest) -> Answered {
    let form = form(&master, form_request, &["POST"]).await?;
    let request = codec::decode_list::<v1::MachineId>(&form.body).map(|machines| {
        let machines = machines.iter().map(settings::machine_to_core).collect();
        match form.path.ends_with("/down") {
            true => Request::StartMaintenance { machines },
            false => Request::StopMaintenance { machines },
        }
    });
    form.ask(&master, request.map_err(|error| unreadable(&error)))
        .await
}

/// Handles `/teardown`.
pub async fn teardown(State(master): State<MasterHttp>, form_request: FormRequest) -> Answered {
    let form = form(&master, form_request, &["POST"]).await?;
    let values = Parameters::read(&form.text());
    let request = field(&values, "frameworkId").and_then(|id| {
        let id = v1::FrameworkId {
            value: Some(id.to_owned()),
        };
        calls::teardown(Some(&id))
    });
    form.ask(&master, request).await
}

fn field<'a>(values: &'a Parameters, name: &str) -> Result<&'a str, Refusal> {
    values.get(name).ok_or_else(|| {
        Refusal::bad(format!(
            "Missing '{name}' query parameter in the request body"
        ))
    })
}

/// Handles `/reserve`, `/unreserve`, `/create-volumes` and `/destroy-volumes`.
pub async fn operation(State(master): State<MasterHttp>, form_request: FormRequest) -> Answered {
    let form = form(&master, form_request, &["POST"]).await?;
    let request = operation_of(&form.path, &Parameters::read(&form.text()));
    form.ask(&master, request).await
}

fn operation_of(path: &str, values: &Parameters) -> Result<Request, Refusal> {
    let id = v1::AgentId {
        value: Some(field(values, "slaveId")?.to_owned()),
    };
    let list = |name: &str| {
        let list = codec::decode_list::<v1::Resource>(field(values, name)?.as_bytes()).map_err(
            |error| {
                Refusal::bad(format!(
                    "Error in parsing '{name}' query parameter in the request body: {error}"
                ))
            },
        )?;
        calls::read_resources(&list)
    };
    let operation = match path.rsplit('/').next().unwrap_or_default() {
        "reserve" => {
            let source = match values.get("source") {
                Some(_) => list("source")?,
                None => tepui_core::resources::Resources::EMPTY,
            };
            let resources = list("resources")?;
            ResourceOperation::Reserve { source, resources }
        }
        "unreserve" => ResourceOperation::Unreserve {
            resources: list("resources")?,
        },
        "create-volumes" => ResourceOperation::Create {
            volumes: list("volumes")?,
        },
        _ => ResourceOperation::Destroy {
            volumes: list("volumes")?,
        },
    };
    calls::operate(Some(&id), operation)
}
