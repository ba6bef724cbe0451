//! Lists, sets and deletes secrets. No response contains a value.

use super::{Deletion, back_to, form_page, is_confirmed, problem, submitted};
use crate::html as h;
use crate::pages::{Frame, html, page};
use askama::Template;
use tepui_api::routes::access::secrets::{self, SecretRow, USERS_MAX, name};
use tepui_api::routes::access::users::{User, Users};
use tepui_api::routes::access::{Filtered, Servers};
use tepui_api::{Context, Refusal, Response, Stop};
use tepui_apps::ACME_SECRET_PREFIX;
use tepui_security::secrets::{self as api, Delete, List, Set, Value};

#[derive(Template)]
#[template(path = "access/secrets.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    list: &'a Filtered<SecretRow>,
    warning: &'a str,
}

#[derive(Template)]
#[template(path = "access/secret.html")]
struct Form<'a> {
    frame: Frame<'a>,
    name: &'a str,
    is_new: bool,
    problem: &'a str,
}

pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    let view = secrets::list(context)?;
    page(&ListPage {
        frame: Frame::new(context, "secrets", "Secrets"),
        list: &view.list,
        warning: &view.warning,
    })
}

pub fn set(context: &Context<'_>) -> Result<Response, Stop> {
    let name = name(context);
    let servers = &mut Servers::new(context);
    let form = submitted(context);
    let is_new = match &form {
        Some(form) => form.get("new") == "yes",
        None => name.is_empty(),
    };
    let problem = match form {
        None => String::new(),
        Some(form) => match store(servers, name, form.get("value"), is_new) {
            Ok(()) => return Ok(back_to("secrets")),
            Err(stop) => problem(stop)?,
        },
    };
    let title = match is_new {
        true => String::from("New secret"),
        false => format!("Set the secret {name}"),
    };
    let page = Form {
        frame: below_list(context, title),
        name,
        is_new,
        problem: &problem,
    };
    Ok(form_page(&problem, &page))
}

fn below_list<'a>(context: &'a Context<'_>, title: String) -> Frame<'a> {
    let frame = Frame::new(context, "secrets", title);
    frame.below("Secrets", h::link::to(&["secrets"]))
}

fn store(servers: &mut Servers<'_>, name: &str, typed: &str, is_new: bool) -> Result<(), Stop> {
    let value = value_of(typed);
    if value.is_empty() {
        let text = "The value is empty, so nothing was changed.";
        return Err(Refusal::Invalid(text.to_owned()).into());
    }
    if is_new {
        let stored: List = servers.get(api::LIST)?;
        if stored.secrets.iter().any(|one| one.name == name) {
            let text = format!("The secret {name} exists already. Replace it from the list.");
            return Err(Refusal::Invalid(text).into());
        }
    }
    let set = Set {
        name: name.to_owned(),
        value: Value(value.into_bytes()),
    };
    servers.post(api::SET, &set).map(drop)
}

/// Browsers submit line endings as CR LF. As with `tepui secret set`, a single line loses its final
/// newline.
fn value_of(typed: &str) -> String {
    let value = typed.replace("\r\n", "\n");
    match value.strip_suffix('\n') {
        Some(line) if !line.contains('\n') => line.to_owned(),
        _ => value,
    }
}

pub fn delete(context: &Context<'_>) -> Result<Response, Stop> {
    let name = name(context);
    let servers = &mut Servers::new(context);
    if is_confirmed(context, Some(name))? {
        let name = name.to_owned();
        servers.post(api::DELETE, &Delete { name })?;
        return Ok(back_to("secrets"));
    }
    let stored: List = servers.get(api::LIST)?;
    if !stored.secrets.iter().any(|one| one.name == name) {
        let text = format!("There is no secret {name}.");
        return Err(Refusal::NotFound(text, String::new()).into());
    }
    let users = Users::read(context, servers)?;
    let page = Deletion {
        frame: below_list(context, format!("Delete the secret {name}?")),
        effects: effects_of_deletion(name, &users),
        typed: Some(name),
        list: h::link::to(&["secrets"]),
    };
    Ok(html(200, &page))
}

fn effects_of_deletion(name: &str, users: &Users) -> Vec<String> {
    let mut effects = vec![String::from("Its value cannot be recovered.")];
    let own = users.by_secret.get(name).map_or(&[][..], Vec::as_slice);
    for user in own.iter().take(USERS_MAX) {
        let User { kind, name, .. } = user;
        effects.push(match user.is_certificate {
            true => format!("Load balancers need it to serve HTTPS for the app {name}."),
            false => format!(
                "The {kind} {name} uses it. Running tasks keep it, but no new ones start without \
                 it."
            ),
        });
    }
    if own.len() > USERS_MAX {
        let more = own.len() - USERS_MAX;
        effects.push(format!(
            "It has {}.",
            tepui_api::text::counted(more, "more user")
        ));
    }
    if name.starts_with(ACME_SECRET_PREFIX) {
        effects.push(String::from(
            "It belongs to the automatic certificates. HTTPS may fail until the CA has replaced \
             it, and CAs limit how often they do that.",
        ));
    }
    if !users.incomplete.is_empty() {
        effects.push(users.warning());
    }
    effects
}

#[test]
fn only_a_single_line_loses_its_newline() {
    let values = ["a\r\n", " a ", "a\r\nb\r\n", "\r\n"].map(value_of);
    assert_eq!(values, ["a", " a ", "a\nb\n", ""]);
}
