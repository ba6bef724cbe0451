# shellcheck shell=bash
# Observes the cluster as its clients do. Servers are found by their sockets, not by asking Tepui.
# A file of rows has one ID a line, and only rows whose commit PostgreSQL has acknowledged.

now_ms() { date +%s%3N; }

# seconds_since MILLISECONDS
seconds_since() {
  local elapsed=$(($(now_ms) - $1))
  echo "$((elapsed / 1000)).$((elapsed % 1000 / 100))"
}

# timed START LIMIT WHAT COMMAND..: prints the seconds from START until the command succeeds.
timed() {
  local start=$1 limit=$2 what=$3 seconds
  shift 3
  # `until_ok` counts whole seconds, so it can give up almost one too soon.
  until_ok $((limit + 1)) "$@" || fail "waited more than $limit s until $what"
  seconds=$(seconds_since "$start")
  [ "${seconds/./}" -le "${limit}0" ] || fail "$seconds s passed until $what, more than $limit s"
  echo "$seconds"
}

# listeners PROGRAM: prints ADDRESS:PORT of each such server on the hosts that have power.
listeners() {
  local namespace
  for namespace in /run/netns/host*; do
    nsenter "--net=$namespace" ss -4Hltnp |
      awk -v program="\"$1\"" -v address="10.77.0.${namespace##*host}" \
        'index($0, program) { sub(/.*:/, "", $4); print address ":" $4 }'
  done
}

web_instances_on() { listeners python3 | grep -c "^10.77.0.$1:"; }

three_web_instances_answer() {
  local address count=0
  for address in $(listeners python3); do
    if curl -fsS --max-time 2 -o /dev/null "http://$address/"; then
      count=$((count + 1))
    fi
  done
  echo "$count web instances answer"
  [ "$count" = 3 ]
}

# `status` says "No problems" instead if it also has a note, such as a recently failed task.
says_well() { grep -qE '^(All is well|No problems)' <<<"$1"; }

status_is_well() {
  local status
  status=$(tepui status) || return
  echo "$status"
  says_well "$status"
}

# An error of the command does not count: the operator needs an answer from the cluster.
status_shows_a_fault() {
  local status
  status=$(tepui status) || return
  echo "$status"
  ! says_well "$status"
}

# shows TEXT COMMAND..
shows() {
  local text=$1 output
  shift
  output=$("$@") || return
  echo "$output"
  [[ $output = *"$text"* ]]
}

leader_host() { tepui masters | sed -n 's/.* leads .* 10\.77\.0\.\([0-9]*\):.*/\1/p' | grep .; }

used_volume() { tepui volumes /shop/db | awk '$2 == "used" { print $NF }' | grep .; }

database_address() {
  local addresses
  mapfile -t addresses < <(listeners postgres)
  [ "${#addresses[@]}" = 1 ] || fail "expected one database, found ${#addresses[@]} ${addresses[*]}"
  echo "${addresses[0]}"
}

database_host() { database_address | sed 's/.*\.//; s/:.*//'; }

# Replaces the calling shell with the hosts' psql, which reads its standard input.
exec_psql() {
  local address
  address=$(database_address) || exit
  PGCONNECT_TIMEOUT=5 exec timeout 180 chroot /run/tepui-hosts /usr/lib/postgresql/15/bin/psql \
    -XqAt -v ON_ERROR_STOP=1 "postgresql://postgres@$address/postgres"
}

sql() (exec_psql <<<"$1")

# database_answers_on HOST
database_answers_on() { [ "$(database_host)" = "$1" ] && sql 'SELECT 1'; }

# add_rows COUNT FILE
add_rows() {
  sql "INSERT INTO orders SELECT gen_random_uuid() FROM generate_series(1, $1) RETURNING id" >>"$2"
}

# start_writer FILE: commits one row after another, until `stop_writer` or the database's end.
start_writer() {
  local before
  before=$(wc -l <"$1")
  exec_psql <<<'INSERT INTO orders VALUES (gen_random_uuid()) RETURNING id \watch 0.05' >>"$1" &
  writer=$!
  until_ok 30 has_more_lines "$1" "$((before + 20))" || fail 'the writer commits no rows'
}

has_more_lines() { [ "$(wc -l <"$1")" -gt "$2" ]; }

stop_writer() {
  kill "$writer" || fail 'the writer has lost its connection to the database'
  wait "$writer" || true
}

# rows_found FILE: prints how many rows of the file the database has.
rows_found() {
  sql 'SELECT id FROM orders' | sort >found.rows || fail 'cannot read the rows'
  sort "$1" | comm -12 - found.rows | wc -l
}

# expect_rows FILE WHEN
expect_rows() {
  local expected found
  expected=$(wc -l <"$1")
  found=$(rows_found "$1")
  [ "$found" = "$expected" ] ||
    fail "$2, $((expected - found)) of $expected committed rows are missing"
}
