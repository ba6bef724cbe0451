//! The data in persistent volumes is safe with default settings.
