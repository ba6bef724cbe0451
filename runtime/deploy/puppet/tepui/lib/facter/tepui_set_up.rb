Facter.add(:tepui_set_up) { setcode { File.exist?('/var/lib/tepui/node/node.toml') } }
