# The .deb or .rpm, as a path or a URL, and its checksum. Changing the version upgrades the host.
default['tepui']['package'] = nil
default['tepui']['sha256'] = nil

# Creates the cluster. Set it on exactly one host, and remove it once that host is set up.
default['tepui']['first'] = false
# The address of a master, for all other hosts.
default['tepui']['join'] = nil
# The encrypted data bag and item. Its key `token` holds a token from `tepui token create --join
# ..`.
default['tepui']['token_item'] = %w(tepui join)
# The address at which other hosts reach this one. Required on the first host.
default['tepui']['ip'] = nil
# Flags of the components, such as { 'agent.attributes' => 'rack:r1' }. Once a host is set up, its
# flags are in node.toml, and a run fails if these settings or `ip` differ from that file.
default['tepui']['settings'] = {}

# Packages that container images and networks require. Tepui's package only recommends them.
recommended = %w(ca-certificates nftables wireguard-tools)
if platform_family?('debian')
  recommended += %w(conntrack containernetworking-plugins iptables)
else
  recommended += %w(conntrack-tools iptables-nft)
  # RHEL 10 has no package of the CNI plugins. Extract their own release into /opt/cni/bin.
  recommended << 'containernetworking-plugins' if node['platform_version'].to_i < 10
end
default['tepui']['recommended'] = recommended
