//! Logs a browser in and out. The cookie contains a session token, so the browser stores neither a
//! password nor a long-lived token.

use super::absence::leader_soon;
use super::{ANONYMOUS_BYTES_MAX, UiRequest, forward, sent, serve, sessions};
use crate::http::leader::LeaderView;
use crate::http::master::MasterHttp;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, header};
use axum::response::Response;
use tepui_api::routes::Method;
use tepui_api::{Response as Page, encoded};
use tepui_core::access::Mode;
use tepui_core::message::operator::Refusal;
use tepui_http::secure::Arrival;
use tepui_process::access::{COOKIE, Credential};
use tepui_process::http::ending;
use tepui_process::http::reply::Parameters;
use tepui_security::api::Issued;
use tepui_ui::login::{LOGIN, LOGOUT, form, own_page, sharing};

const SPENT: &str = "This link was used already, has expired, or is incomplete. \
                     `tepui login --link` prints a new one.";

const NOT_SHARED: &str = "Your session could not be brought to this master. Please log in.";

/// Handles [`LOGIN`] and [`LOGOUT`].
pub async fn answer(State(master): State<MasterHttp>, request: Request) -> Response {
    match master.security.gate().mode() {
        Mode::Open => return serve(State(master), request).await,
        // Skip the login until the cluster is secure: browsers need none yet, and masters may still
        // forward requests unencrypted.
        Mode::Securing => return sent(Page::redirect(String::from("/ui/"))),
        Mode::Secure => {}
    }
    let mut asked = match UiRequest::read(&master, request, ANONYMOUS_BYTES_MAX).await {
        Ok(asked) => asked,
        Err(refused) => return refused,
    };
    let Some(arrival) = asked.head.extensions.get::<Arrival>().cloned() else {
        return ending();
    };
    if asked.method == Method::Get {
        return show(&asked);
    }
    let port = arrival.to.port();
    let is_logout = asked.head.uri.path() == LOGOUT;
    let fields = Parameters::read(&String::from_utf8_lossy(&asked.body));
    if !is_logout {
        if fields.get("step") == Some("offer") {
            return sessions::offer(&master, &asked, port).await;
        }
        let code = fields.get("code").unwrap_or_default();
        if let Some(code) = code.strip_prefix(sessions::CODE_PREFIX) {
            let next = fields.get("next").unwrap_or_default();
            let mut answer = sent(Page::redirect(own_page(next).to_owned()));
            match sessions::redeem(&master, code, arrival).await {
                Some(token) => set_cookie(&mut answer, port, &token),
                // The browser has received a session earlier.
                None if asked.caller.name().is_some() => {}
                None => return sent(form(next, Some(NOT_SHARED), false)),
            }
            return answer;
        }
    }
    let cookie = Credential::in_headers(&asked.head.headers, Some(port));
    if is_logout && let Ok(Some(Credential::Token(session))) = cookie {
        // Followers do not forward cookies, so send the token in the body.
        asked.body = Bytes::from(format!("token={}", encoded(&session)));
    }
    let mut answer = match leader_soon(&master).await {
        LeaderView::Other(leader) => forward::pass_on(&master.leader, &leader, &asked).await,
        _ => lead(&master, &asked, arrival).await,
    };
    if let Some(token) = token_in(&answer) {
        // Only the web UI's own forms send `share`: other clients cannot run the script.
        if fields.get("share").is_some() && sessions::addresses_of_masters(&master).await.len() > 1
        {
            let next = encoded(own_page(fields.get("next").unwrap_or_default()));
            answer = sent(Page::redirect(format!("{LOGIN}?step=share&next={next}")));
        }
        set_cookie(&mut answer, port, &token);
    }
    answer
}

fn show(asked: &UiRequest) -> Response {
    let query = Parameters::of(asked.head.uri.query());
    let next = query.get("next").unwrap_or_default();
    match query.get("step") {
        Some("probe") => return sessions::probe(),
        Some("share" | "receive") => return sent(sharing(next)),
        _ => {}
    }
    if asked.caller.name().is_some() {
        return sent(Page::redirect(own_page(next).to_owned()));
    }
    let site = asked.head.headers.get("sec-fetch-site");
    sent(form(
        next,
        None,
        site.is_some_and(|site| site == "cross-site"),
    ))
}

async fn lead(master: &MasterHttp, asked: &UiRequest, arrival: Arrival) -> Response {
    let fields = Parameters::read(&String::from_utf8_lossy(&asked.body));
    let next = fields.get("next").unwrap_or_default();
    let port = arrival.to.port();
    let (page, token) = if asked.head.uri.path() == LOGOUT {
        let session = fields.get("token").unwrap_or_default();
        let page = match master.security.end_session(session).await {
            Ok(()) => Page::redirect(String::from(LOGIN)),
            Err(why) => {
                let problem = format!("The masters keep the session until it expires: {why}");
                form("", Some(&problem), false)
            }
        };
        // Delete the browser's cookie even if the session could not be deleted.
        (page, String::new())
    } else {
        match begin(master, &fields, arrival).await {
            Ok(session) => (Page::redirect(own_page(next).to_owned()), session.token),
            Err(why) => return sent(form(next, Some(&why), false)),
        }
    };
    let mut answer = sent(page);
    set_cookie(&mut answer, port, &token);
    answer
}

/// Creates a session from a one-time code, a token, or a principal and its password.
async fn begin(
    master: &MasterHttp,
    fields: &Parameters,
    arrival: Arrival,
) -> Result<Issued, String> {
    let field = |name| fields.get(name).unwrap_or_default().to_owned();
    let credential = match (fields.get("code"), fields.get("token")) {
        (Some(code), _) => {
            return master.security.redeem(code).await.map_err(|why| match why {
                Refusal::Invalid(_) => String::from(SPENT),
                other => other.to_string(),
            });
        }
        (None, Some(token)) => Credential::Token(token.trim().to_owned()),
        (None, None) => Credential::Password {
            name: field("principal"),
            password: field("password"),
        },
    };
    // Ignore the client certificate, which may belong to a follower that forwarded the request.
    let arrival = Arrival {
        peer: None,
        ..arrival
    };
    let gate = master.security.gate();
    let caller = gate.identify(&arrival, Some(&credential)).await;
    let caller = caller.map_err(|why| why.to_string())?;
    let name = caller
        .name()
        .ok_or("This credential does not belong to a principal.")?;
    let session = master
        .security
        .new_session(name, caller.identity().token)
        .await;
    session.map_err(|why| why.to_string())
}

/// The value of the cookie that a response sets. It is empty if the response deletes the cookie.
fn token_in(answer: &Response) -> Option<String> {
    let cookie = answer.headers().get(header::SET_COOKIE)?.to_str().ok()?;
    Some(cookie.split(';').next()?.split_once('=')?.1.to_owned())
}

/// Sets the session cookie. Its name contains the port of the master that the browser uses, which
/// need not be the leader's.
fn set_cookie(answer: &mut Response, port: u16, token: &str) {
    let ends = if token.is_empty() { "; Max-Age=0" } else { "" };
    let cookie = format!("{COOKIE}{port}={token}; Path=/; Secure; HttpOnly; SameSite=Strict{ends}");
    let cookie = HeaderValue::try_from(cookie).expect("a token is visible ASCII");
    answer.headers_mut().insert(header::SET_COOKIE, cookie);
}
