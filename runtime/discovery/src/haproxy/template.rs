//! Renders HAProxy's configuration from a template.

use super::model::Model;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{Environment, UndefinedBehavior};

pub const DEFAULT: &str = include_str!("default.cfg.j2");
/// The execution budget, which stops a template that loops forever. Rendering a million instances
/// uses a tenth of it.
const FUEL: u64 = 200_000_000;

pub struct Template(Environment<'static>);

impl Template {
    pub(crate) fn new(text: String) -> Result<Template, String> {
        let invalid = |error| format!("the template is invalid: {error}");
        let mut syntax = SyntaxConfig::builder();
        syntax.trim_blocks(true).lstrip_blocks(true);
        let mut environment = Environment::new();
        environment.set_syntax(
            syntax
                .keep_trailing_newline(true)
                .build()
                .map_err(invalid)?,
        );
        environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
        environment.set_fuel(Some(FUEL));
        environment
            .add_template_owned("template", text)
            .map_err(invalid)?;
        Ok(Template(environment))
    }

    pub(crate) fn render(&self, model: &Model) -> Result<String, String> {
        let template = self.0.get_template("template");
        let rendered = template.and_then(|template| template.render(Serde(model)));
        rendered.map_err(|error| format!("the template has failed: {error}"))
    }
}
