# @summary Installs Tepui, and creates or joins a cluster.
#
# Once a host is set up, its flags are in node.toml. A run fails if `ip` or `settings` differ from
# it.
#
# @param package The .deb or .rpm, as a path or a URL. Changing the version upgrades the host.
# @param sha256 The checksum of that file.
# @param first Creates the cluster. Set it on exactly one host, and remove it afterwards.
# @param join The address of a master, for all other hosts.
# @param token From `tepui token create --join agent`, or `--join master`. Hiera prints it with --debug.
# @param token_file Instead of `token`: a file on the host that contains it. Puppet never reads it.
# @param ip The address at which other hosts reach this one. Required on the first host.
# @param settings Flags of the components, such as `{ 'agent.attributes' => 'rack:r1' }`.
# @param recommended Extra packages, which dpkg and rpm do not fetch. Omit any that other classes manage.
class tepui (
  String[1]                      $package,
  Pattern[/\A[0-9a-f]{64}\z/]    $sha256,
  Boolean                        $first       = false,
  Optional[String[1]]            $join        = undef,
  Optional[Sensitive[String[1]]] $token       = undef,
  Optional[String[1]]            $token_file  = undef,
  Optional[String[1]]            $ip          = undef,
  Hash[String[1], ScalarData]    $settings    = {},
  Array[String[1]]               $recommended = tepui::recommended(),
) {
  [$provider, $file] = $facts['os']['family'] ? {
    'Debian' => ['dpkg', '/var/cache/tepui.deb'],
    'RedHat' => ['rpm', '/var/cache/tepui.rpm'],
    default  => fail("tepui supports the families Debian and RedHat, not ${facts['os']['family']}"),
  }

  $address = if $ip { ["--ip=${ip}"] } else { [] }
  $setting_flags = $settings.map |$flag, $value| { "--set=${flag}=${value}" }
  $flags = $address + $setting_flags
  Exec { provider => shell, path => ['/usr/bin', '/bin'], environment => ['HOME=/root'] }

  # A new machine has no package lists yet, and Puppet does not fetch them.
  if $provider == 'dpkg' {
    exec { 'update the lists of apt for tepui':
      command => 'apt-get update',
      unless  => "dpkg --status ${shellquote($recommended)} >/dev/null",
      before  => Package[$recommended],
    }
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

  # Use a fact instead of `creates`, so that the catalog of a host that has joined contains no
  # token.
  if $facts['tepui_set_up'] {
    # `tepui join --ip` would change the host's address, even with --noop, so read the file instead.
    if $ip {
      $moved = "node.toml has a different ip than ${ip}: drain the host, and run tepui join --ip ${ip}"
      exec { 'compare the address of tepui':
        command => "echo ${shellquote($moved)}; exit 1",
        unless  => shellquote('grep', '-qiE', "^ip *= *.${ip}. *(#|\$)", '/var/lib/tepui/node/node.toml'),
      }
    }

    # This only compares the flags. If they differ, it runs again as the command to report the
    # error.
    $compare = "tepui join --no_start ${shellquote($setting_flags)}"
    exec { 'compare the settings of tepui':
      command => $compare,
      unless  => $compare,
      require => Service['tepui.target'],
    }
  } else {
    $own_file = '/run/tepui-join-token'
    if $first {
      $action = ['init']
    } elsif $join and $token_file {
      $action = ['join', $join, "--token_file=${token_file}"]
    } elsif $join and $token {
      $action = ['join', $join, "--token_file=${own_file}"]
      file { $own_file:
        content => $token,
        mode    => '0600',
        backup  => false,
        require => Package['tepui'],
        before  => Exec['set up tepui'],
      }
    } else {
      fail('this host is not set up: set tepui::join and tepui::token_file or tepui::token, or on one host tepui::first')
    }

    # Without --no_start, init prints a token. `join` without arguments starts the host and waits
    # for it.
    exec { 'set up tepui':
      command => "trap 'rm -f ${own_file}' EXIT; tepui ${shellquote($action, $flags)} --no_start && tepui join",
      require => Package['tepui'],
      before  => Service['tepui.target'],
    }
  }
}
