//! A router that can list its paths, which axum's cannot.

use axum::Router;
use axum::routing::MethodRouter;
use std::collections::BTreeSet;

/// An axum [`Router`] together with the paths that were added to it.
#[derive(Debug)]
#[must_use]
pub struct Routes<S = ()> {
    router: Router<S>,
    paths: BTreeSet<String>,
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    /// Creates an empty router.
    pub fn new() -> Routes<S> {
        Routes {
            router: Router::new(),
            paths: BTreeSet::new(),
        }
    }

    /// See [`Router::route`].
    pub fn route(mut self, path: &str, methods: MethodRouter<S>) -> Routes<S> {
        self.paths.insert(path.to_owned());
        self.map(|router| router.route(path, methods))
    }

    /// See [`Router::merge`].
    pub fn merge(mut self, other: Routes<S>) -> Routes<S> {
        self.paths.extend(other.paths);
        self.map(|router| router.merge(other.router))
    }

    /// See [`Router::with_state`].
    pub fn with_state<T>(self, state: S) -> Routes<T> {
        Routes {
            router: self.router.with_state(state),
            paths: self.paths,
        }
    }

    /// Applies `change` to the router, to add middleware layers or a fallback handler. `change`
    /// must not add routes, because their paths would be missing from `paths`.
    pub fn map(self, change: impl FnOnce(Router<S>) -> Router<S>) -> Routes<S> {
        Routes {
            router: change(self.router),
            paths: self.paths,
        }
    }

    /// Returns the router and its paths.
    pub fn into_parts(self) -> (Router<S>, BTreeSet<String>) {
        (self.router, self.paths)
    }
}

impl<S: Clone + Send + Sync + 'static> Default for Routes<S> {
    fn default() -> Routes<S> {
        Routes::new()
    }
}
