# @summary The packages that container images and networks require, as this distribution names them.
# @return The names of the packages.
function tepui::recommended() >> Array[String[1]] {
  $os = $facts['os']
  $everywhere = ['ca-certificates', 'nftables', 'wireguard-tools']
  if $os['family'] == 'Debian' {
    $everywhere + ['conntrack', 'containernetworking-plugins', 'iptables']
  } elsif !($os['name'] in ['Fedora', 'Amazon']) and versioncmp($os['release']['major'], '10') >= 0 {
    # RHEL 10 has no package of the CNI plugins. Extract their own release into /opt/cni/bin.
    $everywhere + ['conntrack-tools', 'iptables-nft']
  } else {
    $everywhere + ['conntrack-tools', 'containernetworking-plugins', 'iptables-nft']
  }
}
