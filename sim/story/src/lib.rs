//! Explains a run: its chain of causes, its page, and its smallest scenario.
