# shellcheck shell=sh
# The checks that the Puppet, Salt and Vagrant tests share. Each of those tests defines:
#
#   converge N    applies the recipe to a host, with the output of `parameters`, and logs verbosely
#   unchanged     succeeds if the output of that run, in the file $output, shows no change
. "$(dirname "$0")/hosts.sh"
[ $# = 2 ] || fail "usage: $0 PACKAGE.deb NEWER.deb"
older=$(realpath "$1") newer=$(realpath "$2") token='' token_file='' rack=r ip=''
any_token='tepui_(agent|master|user|login)_[^ _]+_[^ _]+_[0-9a-f]{32}'

# The parameters of host $1 as JSON, with the prefix $2 before each key.
parameters() {
  if [ "$1" = 1 ]; then role="\"$2first\": true"; else role="\"$2join\": \"10.77.0.1\""; fi
  cat <<JSON
{"$2package": "$package", "$2sha256": "$sha256", $role, ${token:+\"$2token\": \"$token\",}
 ${token_file:+\"$2token_file\": \"$token_file\",}
 "$2ip": "${ip:-10.77.0.$1}",
 "$2settings": {"agent.attributes": "rack:$rack$1;room:a b", "agent.port": 5061}}
JSON
}

run() {
  output=$(mktemp -p "$HOSTS_DIR" output.XXXXXX)
  converge "$1" >"$output" 2>&1
}
must() { fail "$1: $(tail -n 60 "$output")"; }
choose() { package=$1 sha256=$(sha256sum <"$2" | cut -d ' ' -f 1); }
new_token() { on 1 tepui token create --join agent --ttl "$1" 2>&1 | grep -oE "$any_token"; }
tasks() { for n in 1 2; do on $n pgrep -f '^sleep 7777' || return; done; }

# Makes host $1 behave like a new machine, which must fetch apt's lists to find a package. The
# package here is an empty one.
lacks_package() (
  cd "$HOSTS_DIR/web" && mkdir -p empty/DEBIAN
  printf '%s\n' 'Package: containernetworking-plugins' 'Version: 1' 'Architecture: all' \
    'Maintainer: none' 'Description: empty' | tee empty/DEBIAN/control >Packages
  dpkg-deb -b empty >/dev/null
  printf '%s\n' 'Filename: empty.deb' "Size: $(wc -c <empty.deb)" \
    "SHA256: $(sha256sum <empty.deb | cut -c -64)" >>Packages
  on "$1" 'dpkg --purge containernetworking-plugins >/dev/null
    echo "deb [trusted=yes] http://10.77.0.254/ ./" >/etc/apt/sources.list'
)

# For the tools that only compare a host's address. Call it after `check_recipe`.
check_new_address() {
  ip=10.77.0.22
  on 2 ip address add $ip/24 dev eth0
  if run 2 || ! grep -q 'different ip than' "$output"; then must 'a new address was accepted'; fi
  on 2 grep -qx 'ip = "10.77.0.2"' /var/lib/tepui/node/node.toml || must 'the address has changed'
  ip=''
  checked 'a run fails, and does not move the host, while the address differs from node.toml'
}

# $1 lists the directories in which the tool keeps its logs and state.
check_recipe() {
  mkdir "$HOSTS_DIR/web" && cp "$older" "$HOSTS_DIR/web/a.deb" && cp "$newer" "$HOSTS_DIR/web/b.deb"
  python3 -m http.server -b 10.77.0.254 -d "$HOSTS_DIR/web" 80 >/dev/null 2>&1 &
  for n in 1 2; do put $n "$older" /srv/a.deb; done
  until_ok 30 curl -fsI http://10.77.0.254/a.deb
  lacks_package 2

  for place in /srv http://10.77.0.254; do
    choose $place/a.deb "$newer"
    if run 1 || on 1 test -e /usr/bin/tepui; then must 'a wrong checksum was accepted'; fi
    grep -qiE 'not match|mismatch|checksum.*failed' "$output" || must 'the error has another reason'
  done
  checked 'a file or URL with another checksum is not installed'
  choose /srv/a.deb "$older"
  run 1 || must 'the first host failed'
  until_ok 60 on 1 tepui status
  checked 'the first host creates a cluster'

  expired=$(new_token 1s) && token=$expired && expiry=$(($(date +%s) + 2))
  until_ok 10 sh -c "[ \$(date +%s) -ge $expiry ]"
  if run 2 || ! grep -q 'cannot join' "$output"; then must 'an expired token gave no error'; fi
  token='' token_file=/root/token
  new_token 10m | on 2 "umask 077; cat >$token_file"
  run 2 || must 'the second join failed'
  on 2 rm $token_file && token_file=''
  checked 'a join fails with an expired token, and then succeeds with a new one in a file'

  on 1 'tepui run /dev/stdin' <<'JSON'
{"id": "/app", "cmd": "exec sleep 7777", "instances": 2, "cpus": 0.1, "mem": 32,
 "constraints": [["rack", "UNIQUE"], ["room", "IS", "a b"]]}
JSON
  until_ok 60 tasks && before=$(tasks)
  checked 'an app runs on both hosts, placed by their settings'

  token=$expired
  for n in 1 2; do { run $n && unchanged; } || must "the second run changed host $n"; done
  checked 'a second run changes nothing, with an expired token'

  token='' rack=other
  if run 2 || ! grep -q 'different attributes in .agent.' "$output"; then must 'a setting was ignored'; fi
  on 2 sed -i s/rack:r2/rack:other2/ /var/lib/tepui/node/node.toml
  { run 2 && unchanged; } || must 'the setting of node.toml was refused'
  on 2 sed -i s/rack:other2/rack:r2/ /var/lib/tepui/node/node.toml
  checked 'a run fails while a setting differs from node.toml'

  rack=r && choose http://10.77.0.254/b.deb "$newer"
  for n in 1 2; do
    run $n || must "the upgrade of host $n failed"
    [ "$(on $n dpkg-query -W tepui)" = "$(dpkg-deb -W "$newer")" ] || must 'the old version stays'
    on $n systemctl is-enabled --quiet tepui.target
  done
  until_ok 60 on 1 tepui status
  [ "$(tasks)" = "$before" ] || fail 'a task was restarted'
  checked 'a newer package upgrades both hosts, without a token, and restarts no task'

  for n in 1 2; do
    on $n "journalctl; find /run /tmp /var/log $1 -xdev -type f -exec cat {} +" >"$HOSTS_DIR/output.$n"
  done
  ! grep -alE "$any_token" "$HOSTS_DIR"/output.* || fail 'a token leaked'
  checked 'no token is in the output, logs, reports or temporary files'
}
