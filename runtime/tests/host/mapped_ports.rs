//! Who can reach a mapped port, and what `tepui doctor` says about it.
