# The .deb or .rpm, as a path or a URL, and its checksum. Another version upgrades the host.
default['tepui']['package'] = nil
default['tepui']['sha256'] = nil

# Begins the cluster. Set it on exactly one host, and only until that is set up.
default['tepui']['first'] = false
# The address of a master, for all other hosts.
default['tepui']['join'] = nil
# The encrypted data bag and item whose key `token` is from `tepui token create --join ..`.
default['tepui']['token_item'] = %w(tepui join)
# The address at which other hosts reach this one. The first host needs it.
default['tepui']['ip'] = nil
# Flags of the parts, such as { 'agent.attributes' => 'rack:r1' }.
# Those of a host that is set up are in node.toml. A run fails if these or `ip` differ.
default['tepui']['settings'] = {}
