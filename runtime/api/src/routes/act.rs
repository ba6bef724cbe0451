//! The handlers for changes of the cluster. A client first gets a preview, and then confirms it.

use super::Body;
use crate::act::operations::{self, PlannedAction, stored};
use crate::act::{self, Act, Preview};
use crate::answer::{Context, Given, Need, Parameters, Refusal, Stop};
use crate::link;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The body of `POST /tepui/v1/act`.
#[derive(Debug, Serialize)]
pub struct ActRequest {
    #[serde(flatten)]
    pub act: Act,
    /// Whether to respond with the preview, and change nothing.
    pub dry_run: bool,
    /// The preview's `expect`, or empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub expect: String,
    /// What the user has typed. An API client need not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub typed: Option<String>,
}

/// The preview for a dry run, and otherwise the result.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Acted {
    Preview(Box<Preview>),
    Done(ActDone),
}

/// A change that the leader has applied.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ActDone {
    /// A sentence that describes what was done.
    pub done: String,
    /// The id of the operation that carries out the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// For `rebalance`: a sentence that is true once the operation has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub success: Option<String>,
}

impl ActDone {
    /// A change that is complete.
    #[must_use]
    pub const fn of(done: String) -> ActDone {
        ActDone {
            done,
            operation: None,
            success: None,
        }
    }
}

impl Body for ActRequest {
    fn read(text: &str) -> Result<ActRequest, Refusal> {
        let unreadable = |error| Refusal::of_body(&error, format!("{error}."));
        let invalid = |text: &str| Refusal::Invalid(text.to_string());
        let Value::Object(mut fields) = serde_json::from_str(text).map_err(unreadable)? else {
            return Err(invalid("The body is not an object."));
        };
        let mut text = |name| match fields.remove(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(invalid(&format!("The field {name} must be a string."))),
        };
        let expect = text("expect")?.unwrap_or_default();
        let typed = text("typed")?;
        let dry_run = match fields.remove("dry_run") {
            None => false,
            Some(Value::Bool(dry_run)) => dry_run,
            Some(_) => return Err(invalid("The field dry_run is neither true nor false.")),
        };
        Ok(ActRequest {
            act: serde_json::from_value(fields.into()).map_err(unreadable)?,
            dry_run,
            expect,
            typed,
        })
    }
}

impl ActRequest {
    /// Reads a form of the web UI.
    pub fn of_form(context: &Context<'_>) -> Result<ActRequest, Refusal> {
        let body = Parameters::parse(context.request.body);
        let mut act = act::read(&context.parameters, context.cluster).map_err(Refusal::Invalid)?;
        // While no operation can start, the web UI offers the immediate drain instead.
        if let Act::StartDrain {
            agents,
            grace,
            mark_gone,
            ..
        } = &act
            && !context.is_json
            && operations::why_unsupported(context).is_some()
        {
            act = Act::Drain {
                agents: agents.clone(),
                grace: *grace,
                mark_gone: *mark_gone,
            };
        }
        Ok(ActRequest {
            act,
            // Read the confirmation only from the body of a `POST`, so that following a link can
            // never apply a change.
            dry_run: context.request.method == super::Method::Get || body.get("confirmed") != "yes",
            expect: body.get("expect").to_string(),
            typed: Some(body.get("typed").trim().to_string()),
        })
    }
}

fn allowed(context: &Context<'_>, act: &Act) -> Result<(), Refusal> {
    let denied = act
        .objects()
        .into_iter()
        .find(|object| !context.may(act.verb(), object));
    denied.map_or(Ok(()), |object| Err(Refusal::Denied(act.verb(), object)))
}

/// Adds the effects that need the server's help.
fn complete(context: &Context<'_>, act: &Act, preview: &mut Preview) -> Result<(), Stop> {
    preview.add_room(context)?;
    if let Some(why) = operations::why_unsupported(context) {
        let warning =
            format!("Warning: all tasks stop at once, so requests to them can fail. {why}");
        preview.effects.insert(0, warning);
    }
    // If the change has a plan, that has these effects.
    if act.gone_agents().is_some() && !matches!(context.request.given, Some(Given::Planned(_))) {
        act::add_effects(&stored::read(context, false)?, act, preview);
    }
    Ok(())
}

/// The preview without the effects of [`complete`]. If the change starts an operation, also returns
/// what its confirmation does.
fn planned<'a>(
    context: &Context<'a>,
    act: &Act,
) -> Result<(Preview, Option<&'a PlannedAction>), Stop> {
    let mut preview = act::preview(act, context.cluster).map_err(Refusal::Invalid)?;
    if operations::identity(act).is_none() {
        return Ok((preview, None));
    }
    let action = operations::complete(context, act, &mut preview)?;
    Ok((preview, Some(action)))
}

/// Previews the change in the query.
pub fn preview(context: &Context<'_>) -> Result<Preview, Stop> {
    if context.parameters.get("do") == "schedule" {
        // The form for a new window is still empty.
        return Ok(Preview {
            title: "Plan maintenance".to_string(),
            button: "Review the plan".to_string(),
            effects: vec!["Frameworks are asked to leave these machines in time.".to_string()],
            page: link::to(&["maintenance"]),
            ..Preview::default()
        });
    }
    let act = ActRequest::of_form(context)?.act;
    allowed(context, &act)?;
    let (mut preview, _) = planned(context, &act)?;
    complete(context, &act, &mut preview)?;
    Ok(preview)
}

pub fn apply(context: &Context<'_>, request: &ActRequest) -> Result<Acted, Stop> {
    let act = &request.act;
    allowed(context, act)?;
    match context.request.given {
        Some(Given::Acted(result)) => {
            let done = result.clone().map_err(Refusal::Rejected)?;
            return Ok(Acted::Done(ActDone::of(done)));
        }
        Some(Given::Started(result)) => return Ok(Acted::Done(result.clone()?)),
        _ => {}
    }
    let (mut preview, action) = planned(context, act)?;
    let expect = match action {
        // An earlier operation has changed the effects, and this request adds none.
        Some(PlannedAction::Continue(_) | PlannedAction::Nothing(_)) => "",
        _ => request.expect.as_str(),
    };
    let mismatch = preview.mismatch(expect, request.typed.as_deref());
    if !request.dry_run && mismatch.is_none() {
        return match action {
            Some(action) => operations::start(action, &preview).map(Acted::Done),
            None => Err(Need::Act(act.clone()).into()),
        };
    }
    // A dry run must fail if the master would refuse the real request.
    if let Act::Reactivate { agents } = act {
        let agents = Vec::from_iter(agents.iter().filter_map(|id| context.cluster.agent(id)));
        if let Some(why) = act::reactivate::refusal(&agents) {
            return Err(Refusal::Rejected(why).into());
        }
    }
    complete(context, act, &mut preview)?;
    match mismatch {
        Some(mismatch) if !request.dry_run => {
            Err(Refusal::Unconfirmed(mismatch, Box::new(preview)).into())
        }
        _ => Ok(Acted::Preview(Box::new(preview))),
    }
}

/// The web UI's page of the changed object, or the overview if the object no longer exists.
#[must_use]
pub fn page_after(context: &Context<'_>, act: &Act) -> String {
    match act::preview(act, context.cluster) {
        Ok(preview) => preview.page,
        Err(_) => link::to(&["overview"]),
    }
}
