# shellcheck shell=bash
# A secure cluster of three masters with agents, a web app, and PostgreSQL with a writer. The
# operator's commands run outside of the hosts. The current directory is $HOSTS_DIR/admin.
# shellcheck disable=SC2034,SC2154 # The trials and hosts.sh share the variables.

lost_host=$hosts_top/reports/lost-host
# shellcheck source=../../../../reports/lost-host/probes.sh
. "$lost_host/probes.sh"

# The timeout of each command and each wait, in seconds.
wait_limit=300
# The flags of `init` and `join`.
settings='--set agent.gc_disk_headroom=0'

# package NAME FILE: makes NAME.deb of a binary or a package, and unpacks it for the operator.
package() {
  local name=$HOSTS_DIR/admin/$1
  mkdir -p "$name"
  if [[ $2 = *.deb ]]; then
    cp "$2" "$name.deb"
  else
    CARGO_NET_OFFLINE=true "$hosts_top/runtime/deploy/release" --binary "$2" --only deb --fast \
      --out "$name.dist" >"$name.log" 2>&1 || fail "cannot package $2: $(cat "$name.log")"
    mv "$name.dist"/tepui_*.deb "$name.deb"
  fi
  dpkg-deb --extract "$name.deb" "$name"
}

# Only Tepui may start PostgreSQL.
mask_postgres() {
  local units=$HOSTS_DIR/layer/etc/systemd/system
  mkdir -p "$units"
  ln -s /dev/null "$units/postgresql.service"
  ln -s /dev/null "$units/postgresql@.service"
  hosts_layers=$HOSTS_DIR/layer:$hosts_layers
}

# Runs the command of the package $client, without the caller's contexts and variables.
tepui() { timeout "$wait_limit" env -i "HOME=$PWD" "$client/usr/bin/tepui" "$@"; }

# quietly COMMAND..: shows the output only on a failure.
quietly() {
  local output
  output=$("$@" 2>&1) || fail "$*: $output"
}

eventually() { until_ok "$wait_limit" "$@"; }

# request HOST:PORT/PATH [OPTION]..: sends a request as the operator.
request() {
  curl -fsS --max-time 20 --cacert authority.crt -H @authorization "${@:2}" "https://10.77.0.$1"
}

# install_on HOST PACKAGE: also restarts the units that are running.
install_on() {
  put "$1" "$2.deb" /srv/tepui.deb
  quietly on "$1" 'dpkg --force-unsafe-io -i /srv/tepui.deb && rm /srv/tepui.deb'
}

# join_as HOST ROLE [FLAGS]
join_as() {
  local line
  line=$(tepui token create --join "$2" 2>/dev/null | grep -o 'tepui join .*')
  quietly on "$1" "timeout $wait_limit $line $settings ${3:-}"
}

# The hosts share this machine's disk, and a restore leaves a volume for the operator to decide on.
is_well() { tepui check --ignore disk; }

masters_answer() { shows '3 of 3 answer' tepui status; }

# make_cluster PACKAGE
make_cluster() {
  local host token
  for host in 1 2 3; do install_on $host "$1"; done
  quietly on 1 "timeout $wait_limit tepui init --ip 10.77.0.1 $settings"
  token=$(on 1 'tepui principal add ana --may admin' 2>/dev/null)
  echo "Authorization: Bearer $token" >authorization
  on 1 cat /var/lib/tepui/node/security/authority.crt >authority.crt
  quietly tepui login 10.77.0.1:5050,10.77.0.2:5050,10.77.0.3:5050 --name trial <<<"$token"
  for host in 2 3; do join_as $host master; done
  eventually masters_answer
  eventually is_well
  checked 'three masters with agents form a secure cluster'
}

# Besides its rows, the database has about 50 MiB of other data, so that a copy takes some time.
make_database() {
  PGPASSWORD=$(cat /proc/sys/kernel/random/uuid)
  export PGPASSWORD
  # The writer must notice a power cut. These settings belong to the trial's network namespace.
  echo 2 >/proc/sys/net/ipv4/tcp_keepalive_time
  echo 1 >/proc/sys/net/ipv4/tcp_keepalive_intvl
  printf %s "$PGPASSWORD" | quietly tepui secret set shop/db
  quietly tepui run "$lost_host/db.yaml"
  eventually sql 'CREATE TABLE IF NOT EXISTS orders
    (id uuid PRIMARY KEY, at timestamptz DEFAULT clock_timestamp())'
  sql 'CREATE UNLOGGED TABLE ballast AS
    SELECT repeat(md5(n::text), 30) FROM generate_series(1, 50000) n'
  add_rows 1000 committed.rows
}

# Commits 20 rows a second to whichever database listens, and adds them to committed.rows.
begin_writing() {
  local insert='INSERT INTO orders SELECT gen_random_uuid() FROM pg_sleep(0.05) RETURNING id;'
  local batch='' _
  for _ in {1..10}; do batch+=$insert$'\n'; done
  touch writing
  while [ -e writing ]; do sql "$batch" 2>/dev/null || sleep 0.05; done >>committed.rows &
  writer=$!
  until_writes
}

until_writes() { eventually has_more_lines committed.rows "$(($(wc -l <committed.rows) + 10))"; }

end_writing() {
  rm writing
  wait "$writer"
}

# Stops the database, and copies its volume to db.tar and to a backup. Sets $backup.
save_database() {
  quietly tepui scale /shop/db 0 --yes
  quietly tepui volumes save /shop/db db.tar --force
  quietly tepui volumes backup /shop/db
  backup=$(tepui volumes backups /shop/db --json | jq -rs 'max_by(.taken_at).id')
  quietly tepui scale /shop/db 1 --yes
  eventually sql 'SELECT 1'
  cp committed.rows saved.rows
}

# other_host HOST..: prints the first master's host that is not among them.
other_host() {
  local host
  for host in 1 2 3; do
    if [[ " $* " != *" $host "* ]]; then echo $host && return; fi
  done
}

# Prints a host with web instances and without the database. Instances do not move back to a host.
web_host() {
  local database host _
  database=$(database_host)
  for _ in 1 2 3; do
    for host in 1 2 3; do
      if [ $host != "$database" ] && web_instances_on $host >/dev/null; then
        echo $host
        return
      fi
    done
    quietly tepui restart /shop/web --yes
  done
  fail 'only the host of the database gets web instances'
}

has_no_web_instance() { ! web_instances_on "$1"; }
