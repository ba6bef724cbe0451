use std::borrow::Cow;

/// The Content Security Policy: resources only from this server, no inline scripts or styles, and
/// no framing.
pub const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types tepui";

/// A complete HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    pub status: u16,
    pub headers: Vec<(&'static str, Cow<'static, str>)>,
    pub body: Cow<'static, [u8]>,
}

impl Response {
    /// Creates a response with the standard headers.
    #[must_use]
    pub fn new(
        status: u16,
        content_type: &'static str,
        body: impl Into<Cow<'static, [u8]>>,
    ) -> Response {
        Response {
            status,
            headers: vec![
                ("content-type", content_type.into()),
                ("content-security-policy", POLICY.into()),
                ("x-content-type-options", "nosniff".into()),
                ("referrer-policy", "same-origin".into()),
            ],
            body: body.into(),
        }
    }

    /// Redirects the browser to another page.
    #[must_use]
    pub fn redirect(to: String) -> Response {
        let response = Response::new(303, "text/plain; charset=utf-8", Vec::new());
        response.with("location", to)
    }

    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<Cow<'static, str>>) -> Response {
        self.headers.push((name, value.into()));
        self
    }

    /// Makes the browser reload the page periodically, until there is a leader.
    #[must_use]
    pub fn until_a_master_leads(self) -> Response {
        self.with("retry-after", "1").with("refresh", "2")
    }

    /// The value of a header.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| value.as_ref())
    }
}
