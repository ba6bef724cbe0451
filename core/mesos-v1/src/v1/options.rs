//! Tepui's additions to `ContainerInfo`: the options of `docker run` that Mesos lacks.

message! {
    ContainerOptions {
        // With either of these, the command is built by Docker's rules, and not from `CommandInfo`.
        optional entrypoint: container_options::Words = 1;
        optional command: container_options::Words = 2;
        optional working_dir: String = 3;
        // Applies if the image has no `WORKDIR`, instead of the sandbox.
        optional default_working_dir: String = 4;
        repeated tmpfs: container_options::Tmpfs = 5;
        optional read_only: bool = 6;
        repeated cap_add: String = 7;
        repeated cap_drop: String = 8;
        optional stop_signal: String = 9;
        repeated extra_hosts: container_options::ExtraHost = 10;
        repeated files: container_options::File = 11;
        // The variables of `CommandInfo` that do not override those of the image.
        repeated default_variables: String = 12;
        // Whether the image's `HEALTHCHECK` is the task's health check.
        optional checks_as_image: bool = 13;
        // Whether the program gets `HOSTNAME`, and receives the stop signal without its children.
        optional follows_docker: bool = 14;
        optional sealed: container_options::Sealed = 15;
    }
}

/// Types nested in [`ContainerOptions`].
pub mod container_options {
    use crate::v1::Secret;

    /// The capabilities that Docker gives to root in a container. Adding one of them back needs no
    /// permission.
    pub const DEFAULT_CAPABILITIES: [&str; 14] = [
        "AUDIT_WRITE",
        "CHOWN",
        "DAC_OVERRIDE",
        "FOWNER",
        "FSETID",
        "KILL",
        "MKNOD",
        "NET_BIND_SERVICE",
        "NET_RAW",
        "SETFCAP",
        "SETGID",
        "SETPCAP",
        "SETUID",
        "SYS_CHROOT",
    ];

    message! {
        Words {
            repeated words: String = 1;
        }

        Tmpfs {
            required path: String = 1;
            optional size_bytes: u64 = 2;
            optional mode: u32 = 3;
            optional exec: bool = 4;
        }

        ExtraHost {
            required name: String = 1;
            required address: String = 2;
        }

        File {
            required path: String = 1;
            optional content: String = 2;
            optional owner: String = 3;
            optional mode: u32 = 4;
        }

        Sealed {
            // Refers to the key of the app for which `data` was encrypted.
            required key: Secret = 1;
            repeated variables: String = 2;
            repeated paths: String = 3;
            required data: String = 4;
            // The decrypted files. Only the agent sets this, and only in its memory.
            optional opened_files: Secret = 5;
        }
    }
}
