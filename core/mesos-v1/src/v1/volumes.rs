//! Images and volumes of containers.

message! {
    // Tepui's addition to `ContainerInfo`, for the task's persistent volumes.
    VolumeOptions {
        // Whether a new volume starts with the owner, mode and files of the image's directory.
        optional seed_from_image: bool = 1;
        // Whether a volume may outgrow its size while its disk has free space.
        optional soft_size: bool = 2;
    }

    // Tepui's addition to `ContainerInfo`: a persistent volume of the task's agent, which the task
    // mounts without having it as a resource. The master authorizes each one.
    NamedVolumeMount {
        // What users call the volume, such as `/shop/data`. The agent only prints it.
        required name: String = 1;
        required role: String = 2;
        required persistence_id: String = 3;
        // An absolute path, or one that is relative to the sandbox.
        required container_path: String = 4;
        optional read_only: bool = 5;
        // Whether the volume has no size, so that only its disk limits it.
        optional is_unsized: bool = 6;
    }

    Image {
        required r#type: image::Type = 1;
        optional appc: image::Appc = 2;
        optional docker: image::Docker = 3;
        optional cached: bool = 4 [Bool(true)];
    }

    MountPropagation {
        optional mode: mount_propagation::Mode = 1;
    }

    Volume {
        required mode: volume::Mode = 3;
        required container_path: String = 1;
        optional host_path: String = 2;
        optional image: Box<Image> = 4;
        optional source: Box<volume::Source> = 5;
    }
}

impl NamedVolumeMount {
    /// The container path in the resource of a named volume, which no task has. It is also the name
    /// of the volume's directory in archives.
    pub const RESOURCE_PATH: &'static str = "named-volume";
}

/// Types nested in [`Image`].
pub mod image {
    use crate::v1::{Credential, Labels, Secret};

    enumeration! {
        Type {
            Appc = 1 => "APPC",
            Docker = 2 => "DOCKER",
        }
    }

    message! {
        Appc {
            required name: String = 1;
            optional id: String = 2;
            optional labels: Labels = 3;
        }

        Docker {
            required name: String = 1;
            optional credential: Credential = 2;
            optional config: Secret = 3;
        }
    }
}

/// Types nested in [`MountPropagation`].
pub mod mount_propagation {
    enumeration! {
        Mode {
            Unknown = 0 => "UNKNOWN",
            HostToContainer = 1 => "HOST_TO_CONTAINER",
            Bidirectional = 2 => "BIDIRECTIONAL",
        }
    }
}

/// Types nested in [`Volume`].
pub mod volume {
    use crate::v1::Secret;

    enumeration! {
        Mode {
            Rw = 1 => "RW",
            Ro = 2 => "RO",
        }
    }

    message! {
        Source {
            optional r#type: source::Type = 1;
            optional docker_volume: source::DockerVolume = 2;
            optional host_path: source::HostPath = 5;
            optional sandbox_path: source::SandboxPath = 3;
            optional secret: Secret = 4;
            optional csi_volume: source::CsiVolume = 6;
            // The owner and the permissions of a secret's file. Mesos has no such fields, so they
            // have numbers that it will not use.
            optional file_owner: String = 1001;
            optional file_mode: u32 = 1002;
        }
    }

    /// Types nested in [`Source`].
    pub mod source {
        use crate::v1::{MountPropagation, Parameters};

        enumeration! {
            Type {
                Unknown = 0 => "UNKNOWN",
                DockerVolume = 1 => "DOCKER_VOLUME",
                HostPath = 4 => "HOST_PATH",
                SandboxPath = 2 => "SANDBOX_PATH",
                Secret = 3 => "SECRET",
                CsiVolume = 5 => "CSI_VOLUME",
            }
        }

        message! {
            DockerVolume {
                optional driver: String = 1;
                required name: String = 2;
                optional driver_options: Parameters = 3;
            }

            HostPath {
                required path: String = 1;
                optional mount_propagation: MountPropagation = 2;
            }

            SandboxPath {
                optional r#type: sandbox_path::Type = 1;
                required path: String = 2;
            }

            CsiVolume {
                required plugin_name: String = 1;
                optional static_provisioning: csi_volume::StaticProvisioning = 2;
            }
        }

        /// Types nested in [`SandboxPath`].
        pub mod sandbox_path {
            enumeration! {
                Type {
                    Unknown = 0 => "UNKNOWN",
                    Itself = 1 => "SELF",
                    Parent = 2 => "PARENT",
                }
            }
        }

        /// Types nested in [`CsiVolume`].
        pub mod csi_volume {
            use crate::v1::Secret;

            message! {
                VolumeCapability {
                    optional block: volume_capability::BlockVolume = 1;
                    optional mount: volume_capability::MountVolume = 2;
                    required access_mode: volume_capability::AccessMode = 3;
                }

                StaticProvisioning {
                    required volume_id: String = 1;
                    required volume_capability: VolumeCapability = 2;
                    map node_stage_secrets: Secret = 3;
                    map node_publish_secrets: Secret = 4;
                    map volume_context: String = 5;
                }
            }

            /// Types nested in [`VolumeCapability`].
            pub mod volume_capability {
                message! {
                    BlockVolume {}

                    MountVolume {
                        optional fs_type: String = 1;
                        repeated mount_flags: String = 2;
                    }

                    AccessMode {
                        required mode: access_mode::Mode = 1;
                    }
                }

                /// Types nested in [`AccessMode`].
                pub mod access_mode {
                    enumeration! {
                        Mode {
                            Unknown = 0 => "UNKNOWN",
                            SingleNodeWriter = 1 => "SINGLE_NODE_WRITER",
                            SingleNodeReaderOnly = 2 => "SINGLE_NODE_READER_ONLY",
                            MultiNodeReaderOnly = 3 => "MULTI_NODE_READER_ONLY",
                            MultiNodeSingleWriter = 4 => "MULTI_NODE_SINGLE_WRITER",
                            MultiNodeMultiWriter = 5 => "MULTI_NODE_MULTI_WRITER",
                        }
                    }
                }
            }
        }
    }
}
