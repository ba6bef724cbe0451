//! Lists, adds and deletes principals.

use super::{Deletion, back_to, form_page, is_confirmed, problem, submitted, tokens};
use crate::html as h;
use crate::pages::{Frame, html, page};
use askama::Template;
use tepui_api::routes::access::principals::{self, ALL, LIMITS, limits, verbs};
use tepui_api::routes::access::{Filtered, Servers};
use tepui_api::{Context, Parameters, Refusal, Response, Stop};
use tepui_core::access::{Rights, Verb};
use tepui_security::api::{self, Id, ListedPrincipal, NewToken, Purpose, SetPrincipal};

/// The form's verbs, in the order of the guide.
const VERBS: &[Verb] = &[
    Verb::Metrics,
    Verb::View,
    Verb::Balance,
    Verb::Deploy,
    Verb::SetSecrets,
    Verb::Run,
    Verb::Operate,
    Verb::Admin,
];
const _: () = assert!(VERBS.len() == Verb::ALL.len());

#[derive(Template)]
#[template(path = "access/principals.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    list: &'a Filtered<ListedPrincipal>,
}

#[derive(Template)]
#[template(path = "access/principal.html")]
struct Form<'a> {
    frame: Frame<'a>,
    form: &'a Parameters,
    problem: &'a str,
}

impl Form<'_> {
    fn is_chosen(&self, verb: &str) -> bool {
        self.form.all("may").any(|name| name == verb)
    }
}

fn meaning(verb: impl h::Plain<Verb>) -> &'static str {
    match verb.plain() {
        Verb::Metrics => "Read metrics.",
        Verb::View => "Read state, definitions and logs.",
        Verb::Run => "Deploy, set secrets, open terminals and delete data.",
        Verb::Operate => "View, drain agents, kill tasks and set quotas.",
        Verb::Admin => "Do everything.",
        Verb::Deploy => "View, and deploy apps and jobs, but not delete data or set secrets.",
        Verb::Balance => "View, and report a load balancer's traffic.",
        Verb::SetSecrets => "Set and delete secrets.",
    }
}

fn below_list<'a>(context: &'a Context<'_>, title: String) -> Frame<'a> {
    let frame = Frame::new(context, "access", title);
    frame.below("Principals", h::link::to(&["principals"]))
}

pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    page(&ListPage {
        list: &principals::list(context)?,
        frame: Frame::new(context, "access", "Principals"),
    })
}

pub fn add(context: &Context<'_>) -> Result<Response, Stop> {
    let servers = &mut Servers::new(context);
    let form = submitted(context);
    let problem = match &form {
        None => String::new(),
        Some(form) => match create(context, servers, form) {
            Ok(answer) => return Ok(answer),
            Err(stop) => problem(stop)?,
        },
    };
    let page = Form {
        frame: below_list(context, String::from("New principal")),
        form: &form.unwrap_or_default(),
        problem: &problem,
    };
    Ok(form_page(&problem, &page))
}

/// Adds the principal, and shows its first token.
fn create(
    context: &Context<'_>,
    servers: &mut Servers<'_>,
    form: &Parameters,
) -> Result<Response, Stop> {
    let name = form.get("name").trim();
    let principal = SetPrincipal {
        name: name.to_owned(),
        rights: rights_in(form)?,
        password: None,
    };
    let token = NewToken {
        purpose: Purpose::Principal,
        principal: Some(name.to_owned()),
        ttl_seconds: tokens::lifetime(form)?,
        uses: None,
        note: String::from("the first token"),
    };
    let all: Vec<ListedPrincipal> = servers.get(api::PRINCIPALS)?;
    if all.iter().any(|one| one.name == name) {
        let text = format!("The principal {name} exists already. Use `tepui principal set`.");
        return Err(Refusal::Invalid(text).into());
    }
    servers.post(api::PRINCIPALS, &[principal])?;
    tokens::create(context, servers, &token)
}

/// Reads the permissions, with the same defaults as `tepui principal add`.
fn rights_in(form: &Parameters) -> Result<Rights, Refusal> {
    let invalid = |text: &str| Err(Refusal::Invalid(text.to_owned()));
    let mut rights = Rights::default();
    for name in form.all("may") {
        let Ok(verb) = name.parse::<Verb>() else {
            return invalid(&format!("There is no permission {name}."));
        };
        rights.may.push(verb);
    }
    if rights.may.is_empty() {
        return invalid("Choose at least one permission.");
    }
    rights.privileged = !form.get("privileged").is_empty();
    let is_admin = rights.is_admin();
    for limit in &LIMITS {
        let names = form.get(limit.name).split([',', ' ']);
        for name in names.filter(|name| !name.is_empty()) {
            if is_admin {
                return invalid(
                    "admin allows everything, and no list limits it. Choose run and operate.",
                );
            }
            if name.len() > 1 && name.ends_with('*') {
                return invalid(&format!("{name}: the wildcard is %, not *."));
            }
            (limit.list)(&mut rights).push(name.to_owned());
        }
    }
    for app in &mut rights.apps {
        if app != ALL && !app.starts_with('/') {
            app.insert(0, '/');
        }
    }
    if rights.roles.is_empty() && rights.apps.is_empty() && rights.jobs.is_empty() {
        for list in [&mut rights.roles, &mut rights.apps, &mut rights.jobs] {
            list.push(ALL.to_owned());
        }
    }
    Ok(rights)
}

pub fn delete(context: &Context<'_>) -> Result<Response, Stop> {
    let name = context.parameters.get("name");
    let servers = &mut Servers::new(context);
    if is_confirmed(context, Some(name))? {
        let id = name.to_owned();
        servers.post(api::DELETE_PRINCIPAL, &Id { id })?;
        return Ok(back_to("principals"));
    }
    let all: Vec<ListedPrincipal> = servers.get(api::PRINCIPALS)?;
    if !all.iter().any(|one| one.name == name) {
        let text = format!("There is no principal {name}.");
        return Err(Refusal::NotFound(text, String::new()).into());
    }
    let mut effects = vec![
        String::from("Its tokens and its sessions in the web UI stop working."),
        String::from("Its tasks keep running."),
    ];
    if context.request.caller.name.as_deref() == Some(name) {
        effects.push(String::from("This is you, so you will be logged out."));
    }
    let page = Deletion {
        frame: below_list(context, format!("Delete the principal {name}?")),
        effects,
        typed: Some(name),
        list: h::link::to(&["principals"]),
    };
    Ok(html(200, &page))
}

#[test]
fn a_form_has_the_defaults_and_the_checks_of_the_command() {
    let read = |form| rights_in(&Parameters::parse(form));
    let viewer = read("may=view&apps=").unwrap();
    assert_eq!([viewer.roles, viewer.apps, viewer.jobs], [[ALL]; 3]);
    let shop = read("may=run&apps=shop/%25,+/cart&secrets=shop/%25").unwrap();
    assert_eq!(shop.apps, ["/shop/%", "/cart"]);
    assert!(shop.jobs.is_empty() && shop.roles.is_empty() && !shop.privileged);
    for wrong in ["", "may=fly", "may=admin&apps=/a", "may=run&jobs=a*"] {
        assert!(read(wrong).is_err(), "{wrong}");
    }
}
