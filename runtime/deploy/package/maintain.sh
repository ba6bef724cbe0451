#!/bin/sh
# The steps of the maintainer scripts of all packages. `release` adds the line that calls them.
# Each can be repeated. None touches /var/lib/tepui, or deletes the user that owns files there.
: "${package:?}"

# systemd does not run while an image of a host is built.
has_systemd() { [ -d /run/systemd/system ]; }

# A failure here would leave the package neither installed nor removable.
reload() { ! has_systemd || systemctl daemon-reload || true; }

# Debian's wrapper applies the administrator's policy-rc.d.
invoke() { has_systemd || return 0; "$(command -v deb-systemd-invoke || echo systemctl)" "$@"; }

set_up() {
  [ ! -e "/usr/lib/sysusers.d/$package.conf" ] || systemd-sysusers "$package.conf"
  [ ! -e "/usr/lib/tmpfiles.d/$package.conf" ] || systemd-tmpfiles --create "$package.conf"
  reload
}

# The units of both packages run the binary of `tepui`, so only its upgrade restarts them. Tasks are
# outside of the units. A restart of the target would also start units that were stopped,
# and one of a unit that is no daemon would repeat its action.
restart() {
  [ "$package" = tepui ] || return 0
  units=$(cd /usr/lib/systemd/system && cat /usr/share/tepui/*.units | xargs grep -lx Type=notify)
  # shellcheck disable=SC2086 # Names of units have no spaces.
  invoke try-restart $units ||
    echo "tepui: a unit did not start again: see 'systemctl --failed' and its journal" >&2
}

stop() {
  # The list is missing if a removal was interrupted after this step.
  units=$(cat "/usr/share/tepui/$package.units" 2>/dev/null) && [ -n "$units" ] || return 0
  # shellcheck disable=SC2086 # As above.
  set -- $units
  reload
  invoke stop "$@" || echo "tepui: a unit did not stop: see 'systemctl --failed'" >&2
  systemctl --quiet --no-reload disable "$@" || true
}
