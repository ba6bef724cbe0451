//! One instance of a scheduler, as its HTTP API sees it.
