#!/bin/sh
# The functions that all packages' maintainer scripts use. `release` appends the line that calls
# them. They are idempotent, and never modify /var/lib/tepui or delete the user that owns its files.
: "${package:?}"

# systemd is not running while a machine image is being built.
has_systemd() { [ -d /run/systemd/system ]; }

# A failure here would leave the package neither installed nor removable.
reload() { ! has_systemd || systemctl daemon-reload || true; }

# Debian's wrapper applies the administrator's policy-rc.d.
invoke() { has_systemd || return 0; "$(command -v deb-systemd-invoke || echo systemctl)" "$@"; }

set_up() {
  # Hosts that release 0.4.0 or earlier set up in a cloud require a unit that no longer exists, so
  # their agent would not start.
  [ "$package" != tepui ] ||
    rm -f /etc/systemd/system/tepui-agent.service.requires/tepui-cloud-guard.service
  [ ! -e "/usr/lib/sysusers.d/$package.conf" ] || systemd-sysusers "$package.conf"
  [ ! -e "/usr/lib/tmpfiles.d/$package.conf" ] || systemd-tmpfiles --create "$package.conf"
  reload
}

# The units of `tepui` and `tepui-mesos` all run the same binary, so only an upgrade of `tepui`
# restarts them. Tasks run outside the units, and are not affected. Restart only running daemons:
# restarting the target would start stopped units, and restarting a one-shot unit would rerun it.
restart() {
  [ "$package" = tepui ] || return 0
  units=$(cd /usr/lib/systemd/system && cat /usr/share/tepui/*.units | xargs grep -lx Type=notify)
  # shellcheck disable=SC2086 # Unit names contain no spaces.
  invoke try-restart $units ||
    echo "tepui: a unit failed to restart: see 'systemctl --failed' and its journal" >&2
}

stop() {
  # The list is missing if a removal was interrupted after this step.
  units=$(cat "/usr/share/tepui/$package.units" 2>/dev/null) && [ -n "$units" ] || return 0
  # shellcheck disable=SC2086 # As above.
  set -- $units
  reload
  invoke stop "$@" || echo "tepui: a unit failed to stop: see 'systemctl --failed'" >&2
  systemctl --quiet --no-reload disable "$@" || true
  [ "$package" = tepui ] || return 0
  stop_host_services
  tell_about_tasks
}

# Tasks run outside the units, so that a restart of the agent does not disturb them.
tell_about_tasks() {
  [ -d /var/lib/tepui/node/agent ] || return 0
  cat >&2 <<'END'
tepui: removing the package does not stop this host's tasks. They keep running until the agent's
recovery_timeout expires (15 minutes by default), or until you reboot. /var/lib/tepui is kept, with
all volumes and keys. To take the host out of its cluster, run 'tepui hosts remove NAME' elsewhere.
END
}

# The load balancer, the name server and the cluster network outlive their agent, so that its
# restart disturbs no connection.
stop_host_services() {
  has_systemd || return 0
  for directory in /run/tepui/*-balancer; do
    [ -d "$directory" ] || continue
    # The directory contains the private keys of the certificates.
    { /usr/bin/tepui haproxy --stop --output="$directory/haproxy.cfg" && rm -rf "$directory"; } ||
      echo "tepui: the HAProxy of $directory failed to stop" >&2
  done
  # A name server exits when its PID file is deleted.
  rm -f /run/tepui/*/name-server
  /usr/bin/tepui start --remove_network || echo 'tepui: the cluster network was not removed' >&2
}
