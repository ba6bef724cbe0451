//! Finding tasks: DNS names and HAProxy's configuration.
