use super::{Frame, html, page};
use crate::html as h;
use askama::Template;
use tepui_api::model::{AgentState, TaskState};
use tepui_api::problems::Fault;
use tepui_api::schedulers::Survey;
use tepui_api::view::{self, Map, Overview};
use tepui_api::{Context, Response, Stop};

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
pub fn show(context: &Context<'_>) -> Result<Response, Stop> {
    let survey = match context.cluster.about.leader {
        Some(_) => Survey::troubled(context)?,
        None => Survey::default(),
    };
    let mut view = view::overview(context.cluster, context.request.now);
    survey.report(&mut view, context.request.now);
    let overview = Page {
        frame: Frame::new(context, "overview", "Overview"),
        view: &view,
        map: &view::map_in_page(context.cluster, context.parameters.get("group")),
        survey: &survey,
    };
    if view.masters.leader.is_none() {
        // Respond with 503, so that a browser that is already showing the overview keeps its
        // current content.
        return Ok(html(503, &overview).until_a_master_leads());
    }
    page(&overview)
}
