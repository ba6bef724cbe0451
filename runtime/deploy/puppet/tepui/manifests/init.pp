# @summary Installs Tepui, and begins a cluster or joins one.
#
# Only `package` and `sha256` affect a host that is set up. Its flags are then in node.toml.
#
# @param package The .deb or .rpm, as a path or a URL. Another version upgrades the host.
# @param sha256 The checksum of that file.
# @param first Begins the cluster. It must be true on exactly one host.
# @param join The address of a master, for all other hosts.
# @param token From `tepui token create --join agent`, or `--join master`. Hiera prints it with --debug.
# @param ip The address at which other hosts reach this one. The first host needs it.
# @param settings Flags of the parts, such as `{ 'agent.attributes' => 'rack:r1' }`.
# @param recommended Installed too, since dpkg and rpm fetch nothing. Omit those of other classes.
class tepui (
  String[1]                      $package,
  Pattern[/\A[0-9a-f]{64}\z/]    $sha256,
  Boolean                        $first       = false,
  Optional[String[1]]            $join        = undef,
  Optional[Sensitive[String[1]]] $token       = undef,
  Optional[String[1]]            $ip          = undef,
  Hash[String[1], ScalarData]    $settings    = {},
  Array[String[1]]               $recommended = ['ca-certificates', 'containernetworking-plugins', 'iptables'],
) {
  [$provider, $file] = $facts['os']['family'] ? {
    'Debian' => ['dpkg', '/var/cache/tepui.deb'],
    'RedHat' => ['rpm', '/var/cache/tepui.rpm'],
    default  => fail("tepui supports the families Debian and RedHat, not ${facts['os']['family']}"),
  }

  package { $recommended: ensure => installed }
  -> file { $file:
    ensure         => file,
    source         => $package,
    checksum       => sha256,
    checksum_value => $sha256,
    backup         => false,
  }
  -> package { 'tepui':
    ensure   => latest,
    provider => $provider,
    source   => $file,
  }
  -> service { 'tepui.target':
    ensure   => running,
    enable   => true,
    provider => systemd,
  }

  # With a fact instead of `creates`, the catalog of a host that has joined contains no token.
  unless $facts['tepui_set_up'] {
    $token_file = '/run/tepui-join-token'
    if $first {
      $action = ['init']
    } elsif $join and $token {
      $action = ['join', $join, "--token_file=${token_file}"]
      file { $token_file:
        content => $token,
        mode    => '0600',
        backup  => false,
        require => Package['tepui'],
        before  => Exec['set up tepui'],
      }
    } else {
      fail('this host is not set up: set tepui::join and tepui::token, or on one host tepui::first')
    }
    $address = if $ip { ["--ip=${ip}"] } else { [] }
    $flags = $settings.map |$flag, $value| { "--set=${flag}=${value}" }

    # Without --no_start, init prints a token. A bare `join` starts the host and waits for it.
    exec { 'set up tepui':
      command     => "trap 'rm -f ${token_file}' EXIT; tepui ${shellquote($action, $address, $flags)} --no_start && tepui join",
      provider    => shell,
      path        => ['/usr/bin', '/bin'],
      environment => ['HOME=/root'],
      require     => Package['tepui'],
      before      => Service['tepui.target'],
    }
  }
}
