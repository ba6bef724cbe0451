# shellcheck shell=sh
# Provides test hosts with a real systemd to the tests in this directory. Requires root and sh or
# bash.
#
#   hosts_root PACKAGE..      gives the hosts further Debian packages; call it before hosts_up
#   hosts_up N                boots host1..hostN at 10.77.0.1..N; the test script is at 10.77.0.254
#   host_up N                 boots one more host, or boots it again from its disk $HOSTS_DIR/hostN
#   host_off N                cuts a host's power: kills all its processes, and keeps its disk
#   hosts_ssh                 starts sshd on all hosts, for `ssh -F "$HOSTS_DIR/ssh_config"`
#   on N COMMAND..            runs a command as root; a single argument is a line for the shell
#   put N FILE PATH           copies a file to a host
#   until_ok SECONDS COMMAND..  repeats a command until it succeeds, or fails with its last output
#   checked TEXT, fail TEXT   print a result with the seconds since the last one; `fail` exits
#
# A shell cannot change its own namespaces, so `hosts_up` restarts the test script in new ones. The
# lines before it therefore run twice, the second time without a network. `ip link set hostN down`
# disconnects a host. When the test exits, all its processes are killed, and $HOSTS_DIR is deleted.

hosts_start_folder=$PWD
# shellcheck disable=SC3028,SC2128 # Only bash has this variable, and sh falls back to the test script.
hosts_top=$(realpath "$(dirname "${BASH_SOURCE:-$0}")/../../..")
hosts_scripts=$hosts_top/runtime/testkit/src/systemd
export TEPUI_TOOLS="${TEPUI_TOOLS:-${CARGO_TARGET_DIR:-$hosts_top/target}/tools}"
hosts_layers='' hosts_booted='' hosts_clock=$(date +%s)

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

checked() {
  printf 'ok %4d s  %s\n' $(($(date +%s) - hosts_clock)) "$*"
  hosts_clock=$(date +%s)
}

on() (
  enter=$HOSTS_DIR/host$1/enter && shift
  [ $# != 1 ] || set -- sh -ec "$1"
  exec "$enter" "$@"
)

# shellcheck disable=SC2094 # `stat` only reads.
put() { on "$1" install -D -m "$(stat -L -c %a "$2")" /dev/stdin "$3" <"$2"; }

until_ok() {
  hosts_deadline=$(($(date +%s) + $1)) && shift
  until hosts_output=$("$@" 2>&1); do
    if [ "$(date +%s)" -ge "$hosts_deadline" ]; then
      printf '%s\nFAILED: timed out waiting for: %s\n' "$hosts_output" "$*" >&2
      return 1
    fi
    sleep 0.3
  done
}

# Adds a layer with these packages on top of $hosts_layers. Its name depends on all lower layers.
hosts_layer() {
  hosts_new=$({ echo "$hosts_layers $*" && cat "${hosts_layers##*:}/var/lib/dpkg/status"; } | cksum)
  hosts_new=$(realpath "$TEPUI_TOOLS")/host-layers/${hosts_new%% *}
  mkdir -p "${hosts_new%/*}"
  # shellcheck disable=SC2016 # The inner shell expands them.
  flock "$hosts_new.lock" unshare --mount --pid --fork sh -ec '
    layer=$1 lower=$2 && shift 2
    [ ! -e "$layer" ] || exit 0
    echo "installing for the test hosts: $*"
    rm -rf --one-file-system "$layer.new" && mkdir "$layer.new" && cd "$layer.new"
    mkdir upper work root
    mount -t overlay -o "lowerdir=$lower,upperdir=upper,workdir=work" none root
    mount -t proc proc root/proc && mount --rbind /dev root/dev
    for path in run var/lib/apt/lists var/cache/apt; do mount -t tmpfs none root/$path; done
    printf "#!/bin/sh\nexit 101\n" | install /dev/stdin root/usr/sbin/policy-rc.d
    # The root file system has no manual pages, and the Java packages fail without this directory.
    mkdir -p root/usr/share/man/man1
    export DEBIAN_FRONTEND=noninteractive LC_ALL=C
    { chroot root apt-get update && chroot root apt-get install -y --no-install-recommends "$@"; } \
      >log 2>&1 </dev/null || { tail -n 20 log; exit 1; }
    rm -f root/usr/sbin/policy-rc.d root/etc/systemd/system/multi-user.target.wants/ssh.service
    : >root/etc/machine-id
    umount -l root && mv upper "$layer" && rm -rf --one-file-system "$layer.new"
  ' sh "$hosts_new" "$hosts_layers" "$@" >&2 || fail "cannot install $*"
  hosts_layers=$hosts_new:$hosts_layers
}

# shellcheck disable=SC2120 # The tests pass arguments.
hosts_root() {
  [ "$(id -u)" = 0 ] || fail 'test hosts require root'
  if [ -z "$hosts_layers" ]; then
    "$hosts_scripts/root.sh" "$TEPUI_TOOLS/systemd-root" || fail 'cannot build the root file system of the hosts'
    hosts_layers=$(realpath "$TEPUI_TOOLS/systemd-root")
    hosts_layer openssh-server python3 python3-apt sudo ca-certificates \
      bzip2 unzip xz-utils zstd
  fi
  [ $# = 0 ] || hosts_layer "$@"
}

# Runs as process 1 of the test's namespaces. The hosts shut down when descriptor 9 is closed, and
# hold the lock until they have removed their cgroups. The kernel then kills all other processes.
# shellcheck disable=SC2016 # The inner shell expands them.
hosts_supervisor='
  trap "exec 9>&-; flock -w 60 \$HOSTS_DIR/lock true; rm -rf --one-file-system \$HOSTS_DIR" EXIT
  trap "exit 130" INT TERM HUP
  mkfifo "$HOSTS_DIR/alive" && exec 9<>"$HOSTS_DIR/alive"
  xargs -0 -a "$HOSTS_DIR/command" env 9>&- &
  wait $! && exit
  for enter in "$HOSTS_DIR"/host*/enter; do
    [ ! -e "$enter" ] || "$enter" journalctl -q --no-pager -n 12 -u "tepui*" >&2 2>/dev/null
  done
  exit 1'

hosts_up() {
  hosts_root
  if [ -z "${HOSTS_DIR:-}" ]; then
    HOSTS_DIR=$(mktemp -d) && cat "/proc/$$/cmdline" >"$HOSTS_DIR/command"
    # These two signals notify the supervisor when this shell dies.
    env -C "$hosts_start_folder" HOSTS_DIR="$HOSTS_DIR" setpriv --pdeathsig KILL \
      unshare --net --pid --mount-proc --kill-child=TERM sh -c "$hosts_supervisor"
    exit
  fi
  # This machine's proxy is not reachable from the new network namespace.
  unset http_proxy https_proxy all_proxy HTTP_PROXY HTTPS_PROXY ALL_PROXY
  mkdir -p /run/netns /run/tepui-hosts && mount -t tmpfs none /run/netns
  mount -t overlay -o "ro,lowerdir=$hosts_layers" none /run/tepui-hosts
  ip link set lo up && ip link add hosts type bridge
  # Set the bridge's MAC address explicitly. Otherwise it changes when hosts are added.
  ip link set hosts address 02:00:0a:4d:00:fe up && ip address add 10.77.0.254/24 dev hosts
  for hosts_n in $(seq "$1"); do host_up "$hosts_n"; done
  checked "booted $1 hosts"
}

host_up() {
  ip netns add "host$1"
  # A host keeps its hardware address when it boots again, because its neighbours have cached it.
  ip link add "host$1" type veth peer name eth0 netns "host$1" \
    address "$(printf '02:00:0a:4d:00:%02x' "$1")"
  ip link set "host$1" master hosts up
  printf '%s\n' 'link set lo up' 'link set eth0 up' "address add 10.77.0.$1/24 dev eth0" \
    'route add default via 10.77.0.254' | ip -netns "host$1" -batch -
  mkdir -p "$HOSTS_DIR/host$1"
  # `ip netns exec` would hide the cgroups. The subshell keeps a plain `wait` from waiting for the
  # host.
  # A host runs until its standard input is closed, so `host_off` only has to kill the `cat`.
  # shellcheck disable=SC2016 # The inner shell expands them.
  (setsid sh -c 'echo $$ >"$0" && exec cat' "$HOSTS_DIR/host$1.power" <"$HOSTS_DIR/alive" |
    setsid flock --shared --close "$HOSTS_DIR/lock" flock --close "$HOSTS_DIR/host$1.lock" \
      nsenter "--net=/run/netns/host$1" sh "$hosts_scripts/host.sh" /run/tepui-hosts \
      "$HOSTS_DIR/host$1" "host$1" unified &) >"$HOSTS_DIR/host$1.log" 2>&1
  until_ok 120 test -e "$HOSTS_DIR/host$1/enter" || fail "$(cat "$HOSTS_DIR/host$1.log")"
  # No name server or mirror can be reached, so requests to them must not wait for a timeout.
  # shellcheck disable=SC2016 # The host's shell expands them.
  on "$1" ': >/etc/resolv.conf; : >/etc/apt/sources.list
    for n in $(seq 253); do echo "10.77.0.$n host$n"; done >>/etc/hosts
    systemctl is-system-running --wait >/dev/null || systemctl --failed --no-legend'
  hosts_booted="$hosts_booted $1"
}

host_off() {
  # Take the link down first. Otherwise the kernel would notify peers that the connections closed.
  ip link delete "host$1"
  kill "$(cat "$HOSTS_DIR/host$1.power")"
  flock -w 60 "$HOSTS_DIR/host$1.lock" true || fail "host$1 still runs 60 s after its power cut"
  ip netns delete "host$1"
  hosts_booted=$(for n in $hosts_booted; do [ "$n" = "$1" ] || echo "$n"; done)
}

hosts_ssh() {
  [ -e "$HOSTS_DIR/key" ] || ssh-keygen -q -t ed25519 -N '' -f "$HOSTS_DIR/key"
  echo "* $(cat /run/tepui-hosts/etc/ssh/ssh_host_ed25519_key.pub)" >"$HOSTS_DIR/known_hosts"
  printf '%s\n' 'User root' "IdentityFile $HOSTS_DIR/key" 'IdentitiesOnly yes' 'BatchMode yes' \
    "UserKnownHostsFile $HOSTS_DIR/known_hosts" >"$HOSTS_DIR/ssh_config"
  for hosts_n in $hosts_booted; do
    put "$hosts_n" "$HOSTS_DIR/key.pub" /root/.ssh/authorized_keys
    on "$hosts_n" systemctl start ssh
  done
}
