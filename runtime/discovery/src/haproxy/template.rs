//! Renders HAProxy's configuration from a template.

use super::model::Model;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{Environment, UndefinedBehavior};

pub const DEFAULT: &str = include_str!("default.cfg.j2");
/// The execution budget, which stops a template that loops forever. Rendering a million instances
/// uses a tenth of it.
const FUEL: u64 = 200_000_000;

pub struct Template {
    environment: Environment<'static>,
    pub is_default: bool,
    /// Whether the template treats the routes of `publish` differently from those of labels. A copy
    /// of an earlier release's template does not.
    pub supports_publish: bool,
    /// Whether the template has the rules for `redirect` and `stripPrefix`.
    pub supports_rewrites: bool,
}

impl Template {
    pub(crate) fn new(text: String) -> Result<Template, String> {
        let invalid = |error| format!("the template is invalid: {error}");
        let is_default = text == DEFAULT;
        let supports_publish = text.contains(".published");
        let supports_rewrites = text.contains(".strip_prefix") && text.contains("in redirects");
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
        Ok(Template {
            environment,
            is_default,
            supports_publish,
            supports_rewrites,
        })
    }

    pub(crate) fn render(&self, model: &Model) -> Result<String, String> {
        let template = self.environment.get_template("template");
        let rendered = template.and_then(|template| template.render(Serde(model)));
        rendered.map_err(|error| format!("the template has failed: {error}"))
    }
}
