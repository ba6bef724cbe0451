# The .deb or .rpm, as a path or a URL, and its checksum. Another version upgrades the host.
default['tepui']['package'] = nil
default['tepui']['sha256'] = nil

# The others do not affect a host that is set up. Its flags are then in node.toml.
# Begins the cluster. It must be true on exactly one host.
default['tepui']['first'] = false
# The address of a master, for all other hosts.
default['tepui']['join'] = nil
# The encrypted data bag and item whose key `token` is from `tepui token create --join ..`.
default['tepui']['token_item'] = %w(tepui join)
# The address at which other hosts reach this one. The first host needs it.
default['tepui']['ip'] = nil
# Flags of the parts, such as { 'agent.attributes' => 'rack:r1' }.
default['tepui']['settings'] = {}
