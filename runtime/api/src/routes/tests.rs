use super::{LOCAL_ROUTES, Method, ROUTES, find};
use crate::error::{ErrorBody, ErrorCode};
use crate::rights::{AllowAll, Caller, DenyAll, Policy};
use crate::sample::{self, Size};
use crate::schedulers::Reply;
use crate::{Answer, Given, Need, Request, Response, answer};

#[test]
fn every_route_is_reachable_and_documented() {
    let page = include_str!("../../../docs/reference/api.md");
    for route in ROUTES {
        let path = format!("/tepui/v1/{}", route.path.replace('*', "x"));
        let (found, names) = find(&[ROUTES], route.method, &path).unwrap();
        assert!(std::ptr::eq(found, route), "an earlier route hides {path}");
        let is_named = names.is_empty() || names.len() == route.scope.path_parameters().len();
        assert!(is_named, "{path} has the wrong scope");
        let shown = route.path.replace("*/*", "FRAMEWORK/TASK");
        let (method, verb) = (route.method.name(), route.verb.name());
        let row = format!("| `{method} /{}` | `{verb}` |", shown.replace('*', "NAME"));
        assert!(page.contains(&row), "the reference lacks {row}");
    }
    for route in LOCAL_ROUTES {
        assert!(page.contains(&format!("| `GET /{}` |", route.path)));
    }
}

/// Sends a request, which is a `POST` if it has a body. The schedulers answer only if `is_up`.
fn send(address: &str, body: &str, policy: &dyn Policy, is_up: bool) -> Response {
    let cluster = sample::cluster(Size::Well);
    let address = format!("/tepui/v1/{address}");
    let (path, query) = address.split_once('?').unwrap_or((&address, ""));
    let mut replies: Vec<Result<Reply, String>> = Vec::new();
    loop {
        let request = Request {
            method: if body.is_empty() {
                Method::Get
            } else {
                Method::Post
            },
            path,
            query,
            body,
            accept_json: false,
            now: sample::NOW,
            caller: &Caller::default(),
            policy,
            given: Some(&Given::Replies(replies.clone())),
            room: Some(&crate::act::RoomAnswer::default()),
        };
        match answer(&cluster, &request) {
            Answer::Done(response) => return response,
            Answer::Needs(Need::Calls(calls)) if is_up => {
                replies.extend(calls.calls.iter().map(sample::reply).map(Ok));
            }
            Answer::Needs(Need::Calls(calls)) => {
                replies.extend(vec![Err(String::from("refused")); calls.calls.len()]);
            }
            Answer::Needs(need) => panic!("{need:?}"),
        }
    }
}

fn code(response: &Response) -> ErrorCode {
    let body: ErrorBody = serde_json::from_slice(&response.body).unwrap();
    let code = body.code.unwrap();
    assert_eq!(code.status(), response.status, "{body:?}");
    code
}

#[test]
fn errors_have_codes() {
    use ErrorCode::*;
    for (address, body, expected) in [
        ("nothing", "", UnknownRoute),
        ("tasks", "{}", MethodNotAllowed),
        ("tasks?q=cpus>many", "", InvalidFilter),
        ("agents/none", "", NotFound),
        ("apps/shop/none", "", NotFound),
        ("apps?framework=none", "", NoScheduler),
        ("change", "[]", InvalidRequest),
        ("change", r#"{"do":"fly"}"#, Unsupported),
        (
            "act",
            r#"{"do":"drain","agents":[],"later":1}"#,
            Unsupported,
        ),
        (
            "change",
            r#"{"do":"restart","app":"/shop/search"}"#,
            DeploymentInProgress,
        ),
        (
            "change",
            r#"{"do":"restart","app":"/shop/web","expect":"0"}"#,
            PreviewOutdated,
        ),
        (
            "change",
            r#"{"do":"destroy","app":"/shop/web","typed":"web"}"#,
            WrongConfirmation,
        ),
        (
            "act",
            r#"{"do":"drain","agents":["d3f1-S1"],"expect":"0"}"#,
            PreviewOutdated,
        ),
    ] {
        let response = send(address, body, &AllowAll, true);
        assert_eq!(code(&response), expected, "{address} {body}");
    }
    assert_eq!(code(&send("apps", "", &DenyAll, true)), PermissionDenied);
    assert_eq!(
        code(&send("apps", "", &AllowAll, false)),
        SchedulerUnreachable
    );
}

#[test]
fn an_option_in_the_query_of_a_change_is_refused() {
    for (address, body) in [
        (
            "change?dry_run=true",
            r#"{"do":"restart","app":"/shop/web"}"#,
        ),
        (
            "change?framework=other",
            r#"{"do":"restart","app":"/shop/web"}"#,
        ),
        ("act?dryRun=true", r#"{"do":"drain","agents":["d3f1-S1"]}"#),
        ("operations/any/cancel?dry_run=true", "{}"),
    ] {
        let response = send(address, body, &AllowAll, true);
        let text = String::from_utf8_lossy(&response.body);
        assert!(text.contains("no query parameters"), "{address}: {text}");
        assert_eq!(code(&response), ErrorCode::InvalidRequest);
    }
}
