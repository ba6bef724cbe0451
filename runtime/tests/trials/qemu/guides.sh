# shellcheck shell=bash
# Runs the commands of the guides. Host 1 has the master and the load balancer, and both hosts have
# an agent.
# shellcheck disable=SC2154 # `trial` sets the variables.

# The only settings that are not the defaults. The machines cannot reach Docker Hub. Each has one
# CPU, because several are much slower to emulate, and the MPI job needs a whole one beside the apps.
settings='--set agent.docker_registry=http://registry.example:5000 --set agent.resources=cpus:2'

tepui() { on 1 timeout 600 tepui "$@" </dev/null; }

# quietly COMMAND..: shows the output only on a failure.
quietly() {
  local output
  output=$("$@" 2>&1) || fail "$output"
}

# expect TEXT COMMAND..: the command must succeed, and its output must contain the text.
expect() {
  local text=$1 output
  shift
  output=$("$@" 2>&1) || fail "'$*' failed: $output"
  [[ $output = *"$text"* ]] || fail "'$*' printed '$output' instead of '$text'"
}

# block PAGE HEADING [NUMBER]: prints a code block of the manual, by default the heading's first.
block() {
  local text
  text=$(awk -v title="$2" -v number="${3:-1}" '
    /^```/ { in_code = !in_code; if (in_code && in_section) count++; next }
    !in_code && /^#/ { sub(/^#+ /, ""); in_section = $0 == title }
    in_code && in_section && count == number' "$hosts_top/runtime/docs/$1")
  [ -n "$text" ] || fail "$1 has no block ${3:-1} under the heading $2"
  text=${text//10.0.0./10.77.0.}
  echo "${text//2001:db8::/fd77::}"
}

# run_script HOST SCRIPT: each script runs in a new shell, so it gets the tutorial's variable again.
run_script() { on "$1" env IP=10.77.0.1 timeout 900 bash -e -o pipefail -c "$2" </dev/null; }

# follow HOST PAGE HEADING [NUMBER]
follow() {
  local script
  script=$(block "${@:2}") || return
  run_script "$1" "$script"
}

# step HEADING [NUMBER]
step() { follow 1 tutorials/site.md "$@"; }

# run_yaml DEFINITION
run_yaml() { quietly on 1 timeout 600 tepui run --yes - <<<"$1"; }

# install_package HOST
install_package() {
  local script output
  put "$1" "$deb" /root/tepui.deb
  script=$(block cluster/install.md 'Install the package')
  output=$(run_script "$1" "${script/tepui_*_amd64.deb/tepui.deb}" 2>&1) || fail "$output"
  grep -Eq '^ok +networks ' <<<"$output" || fail "$output"
}

# enable_ufw HOST
enable_ufw() {
  quietly follow "$1" cluster/install.md 'Configure the firewall'
  expect 'Default: deny (incoming)' on "$1" ufw status verbose
}

# reload_ufw HOST
reload_ufw() { expect 'Firewall reloaded' on "$1" ufw reload; }

start_cluster() {
  local script line
  quietly step 'Run a site with a database'
  quietly step 'Run a site with a database' 2
  # The tutorial says to omit this flag for several hosts.
  script=$(block tutorials/site.md '1. Start the cluster')
  quietly run_script 1 "${script/--network vxlan/$settings}"
  line=$(follow 1 cluster/hosts.md 'Add a host' 2>&1 | grep -o 'tepui join .*')
  quietly on 2 "$line $settings"
  expect WireGuard tepui network
  until_ok 300 tepui check
  checked 'two hosts form a cluster with WireGuard'
}

# The tutorial's job adds a row in each run, and prints the number of rows.
nights=0

# count_night COMMAND..: the command must run that job.
count_night() {
  local output
  nights=$((nights + 1))
  output=$("$@" 2>&1) || fail "$output"
  grep -Eqx " +$nights" <<<"$output" || fail "the job did not count $nights rows: $output"
}

visit() {
  outside curl -fsS --max-time 30 --cacert cert.pem --resolve shop.example:443:10.77.0.1 \
    https://shop.example/
}

has_backup() { tepui volumes save-backup /shop/db db.tar; }

follow_site_tutorial() {
  local script output
  quietly step '2. Run the database'
  checked 'tutorial: the database runs'

  expect 'Welcome to nginx' step '3. Run the web server behind HTTPS'
  on 1 cat cert.pem | outside tee cert.pem >/dev/null
  expect 'Welcome to nginx' visit
  checked 'tutorial: the site is served over HTTPS'

  count_night step '4. Add a nightly job'
  checked 'tutorial: the job reaches the database'

  script=$(block tutorials/site.md '5. Deploy a broken version')
  output=$(run_script 1 "set +e; $script" 2>&1)
  [ "${output##*$'\n'}" = 6 ] || fail "the broken version did not exit with 6: $output"
  expect 'Welcome to nginx' visit
  checked 'tutorial: the broken version is rolled back'

  quietly step '6. Resize the database'
  expect 3G tepui volumes
  checked 'tutorial: the database is resized'

  count_night step '7. Delete the database, and recover it'
  checked 'tutorial: the deleted database has its data again'

  block tutorials/site.md '7. Delete the database, and recover it' 2 | on 1 'cat >>db.yaml'
  quietly tepui run db.yaml --yes
  until_ok 600 has_backup
  expect PG_VERSION on 1 tar -tf db.tar
  checked 'tutorial: the database has a backup'
}

check_site() {
  expect 'Welcome to nginx' visit
  count_night tepui run --job nightly
  checked "the site is served, and the database has all $nights rows"
}

finish_site_tutorial() {
  local app host
  for app in /web /public /shop/probe; do quietly tepui destroy $app --yes; done
  quietly step '8. Clean up'
  quietly step '8. Clean up' 2
  until_ok 120 on 1 '! pgrep haproxy'
  for host in 1 2; do until_ok 120 on $host test ! -e /sys/class/net/tepui-net; done
  checked 'tutorial: the load balancer and the network are removed'
}

# submit_mpi FILE
submit_mpi() {
  local script
  script=$(block apps/mpi.md 'Run a command on another host' 2)
  script=${script/--hosts 3/--hosts 2}
  run_script 1 "${script/job.sh/$1}"
}

# open_firewall_for_mpi HOST
open_firewall_for_mpi() { quietly follow "$1" apps/mpi.md 'Open the firewall between the hosts'; }

follow_mpi_guide() {
  local output
  expect '(Open MPI) 5.' on 1 mpirun --version
  on_both open_firewall_for_mpi
  block apps/mpi.md 'Run a command on another host' >job.sh
  put 1 job.sh /root/job.sh
  output=$(submit_mpi job.sh 2>&1) || fail "$output"
  [ "$(grep '^rank' <<<"$output" | sort | xargs)" = 'rank 0 of 2 rank 1 of 2' ] || fail "$output"
  checked "the MPI guide's program runs with Open MPI 5"

  # The guide's program neither sends a message nor says where it runs.
  sed -e '/printf/{r /dev/stdin' -e 'd}' job.sh >sum.sh <<'END'
    char host[MPI_MAX_PROCESSOR_NAME];
    int length, sum, term = rank + 1;
    MPI_Get_processor_name(host, &length);
    MPI_Allreduce(&term, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
    printf("sum %d on %s\n", sum, host);
END
  put 1 sum.sh /root/sum.sh
}

check_mpi() {
  local output
  output=$(submit_mpi sum.sh 2>&1) || fail "$output"
  [ "$(grep '^sum' <<<"$output" | sort | xargs)" = 'sum 3 on host1 sum 3 on host2' ] ||
    fail "$output"
  checked 'MPI processes on both hosts exchange messages'
}
