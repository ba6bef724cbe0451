use super::Frame;
use crate::answer::{Answer, Context, Need, Refusal, html};
use tepui_api::faults::Fault;
use crate::html as h;
use tepui_api::model::{AgentState, TaskState};
use tepui_api::schedulers::Survey;
use tepui_api::view::{self, Map, Overview};
use askama::Template;

#[derive(Template)]
#[template(path = "overview.html")]
struct Page<'a> {
    frame: Frame<'a>,
    view: &'a Overview,
    map: &'a Map,
    survey: &'a Survey,
}

impl Page<'_> {
    fn tasks(&self, state: TaskState) -> i64 {
        self.view.tasks.get(&state).copied().unwrap_or(0).into()
    }

    fn command(&self, note: &Fault) -> String {
        tepui_api::text::command(&note.command)
    }

    /// How many agents belong to the cluster.
    fn agents(&self) -> u32 {
        let agents = self.view.agents.iter();
        agents
            .filter(|(state, _)| **state != AgentState::Gone)
            .map(|(_, count)| count)
            .sum()
    }
}

/// Shows the overview, which is the home page.
pub fn page(context: &Context<'_>) -> Result<Answer, Refusal> {
    // Monitoring tools read the JSON, so it does not wait for the schedulers.
    let survey = if context.is_json || context.cluster.about.leader.is_none() {
        Survey::default()
    } else {
        match Survey::troubled(context) {
            Ok(survey) => survey,
            Err(calls) => return Ok(Answer::Needs(Need::Calls(calls))),
        }
    };
    let mut view = view::overview(context.cluster, context.request.now);
    survey.report(&mut view, context.request.now);
    let map = view::map_in_page(context.cluster, context.parameters.get("group"));
    let page = || Page {
        frame: context.frame("overview", "Overview"),
        view: &view,
        map: &map,
        survey: &survey,
    };
    if view.masters.leader.is_none() && !context.is_json {
        // Respond with 503, so that a browser that is already showing the overview keeps its
        // current content.
        return Ok(html(503, &page()).until_a_master_leads().into());
    }
    context.show(&view, page)
}
