//! Docker's options in the built-in runtime.
