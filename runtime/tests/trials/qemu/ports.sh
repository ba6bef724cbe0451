# shellcheck shell=bash
# Checks who can reach which port. Three apps map a port:
#   /web         has the short `port`, which is internal, on the bridge of each host
#   /shop/probe  has an internal port on the cluster network, on each host
#   /public      has a port that is open to everyone, which shows that the scan finds mapped ports

on_each_host='constraints: [[hostname, UNIQUE]]'

running_tasks() { tepui tasks --state running --json; }

is_settled() {
  # The tutorial's broken version has left this warning.
  tepui check --ignore app_setback || return
  running_tasks | jq -se 'map(.app_id // empty) | sort ==
    ["/public", "/shop/db", "/shop/probe", "/shop/probe", "/shop/web", "/shop/web", "/web", "/web"]'
}

deploy_internal_ports() {
  local definition host
  definition=$(block apps/images.md 'Run an image')
  run_yaml "$definition"$'\n'"$on_each_host"
  run_yaml "
id: /shop/probe
container:
  type: MESOS
  docker: {image: 'nginx:1.27'}
  portMappings: [{containerPort: 80, hostPort: 0, internal: true}]
networks: [{mode: container}]
health: /
publish: {domain: probe.example, port: 80, tls: none}
instances: 2
cpus: 0.1
mem: 64Mi
$on_each_host"
  for host in 1 2; do expect 'ok       mapped_ports' on $host tepui doctor; done
  checked 'apps with internal ports run on both hosts, and doctor names no port'
}

deploy_public_port() {
  local definition
  definition=$(block apps/networking.md 'Publish a container port')
  run_yaml "${definition/\/shop\/web//public}"$'\ncpus: 0.1'
}

curl=(curl -fsS --max-time 30)

# Sets these variables, with the tasks of /shop/probe first:
#   tasks       the IDs of the tasks with internal ports
#   endpoints   each one's HOST:PORT
#   containers  each one's own address
#   public      HOST:PORT of /public
find_ports() {
  local running mapped
  running=$(running_tasks)
  mapped=$(jq -sr '("/shop/probe", "/web", "/public") as $app | .[] | select(.app_id == $app) |
    "\(.task_id) \(.hostname | split(":")[0]):\(.ports[0].number)"' <<<"$running")
  mapfile -t -n 4 tasks < <(cut -d ' ' -f 1 <<<"$mapped")
  mapfile -t -n 4 endpoints < <(cut -d ' ' -f 2 <<<"$mapped")
  public=${mapped##* }
  mapfile -t containers < <(on 1 "${curl[@]}" "${endpoints[@]}" | cut -d ' ' -f 5)
  [ ${#containers[@]} = 4 ] || fail "host 1 does not reach all of ${endpoints[*]}"
}

# answers ADDRESS..: prints what the containers with these addresses answer.
answers() { printf 'Welcome to nginx at %s\n' "$@"; }

balancer_reaches() {
  outside "${curl[@]}" --resolve probe.example:80:10.77.0.1 http://probe.example/ |
    grep -Fx "$(answers "$1")"
}

check_tunnel() {
  local host task container
  for host in 1 2; do expect 'latest handshake' on $host wg show tepui-net; done
  for task in "${tasks[@]:0:2}"; do
    expect "$(answers "${containers[@]:0:2}")" \
      tepui exec "$task" -- "${curl[@]}" "${containers[@]:0:2}"
  done
  for container in "${containers[@]:0:2}"; do until_ok 60 balancer_reaches "$container"; done
  checked 'containers and the load balancer reach containers on both hosts, over WireGuard'
}

check_internal_ports() {
  local host task
  for host in 1 2; do
    expect "$(answers "${containers[@]}")" on $host "${curl[@]}" "${endpoints[@]}"
  done
  for task in "${tasks[@]}"; do
    expect "$(answers "${containers[@]}")" tepui exec "$task" -- "${curl[@]}" "${endpoints[@]}"
  done
  checked 'both hosts and their containers reach all internal ports'
}

# check_doctor HOST
check_doctor() {
  local report name
  report=$(on "$1" tepui doctor) || fail "$report"
  for name in memory cpu processes devices user_namespace wireguard firewall tunnel name_server; do
    grep -Eq "^ok +$name " <<<"$report" || fail "$name is not ok on host $1: $report"
  done
  if [ "${public%:*}" = "10.77.0.$1" ]; then
    grep -Eq "open to everyone: ${public#*:}/tcp \(to [0-9.]+:80\)$" <<<"$report" || fail "$report"
  else
    grep -Eq '^ok +mapped_ports ' <<<"$report" || fail "$report"
  fi
}

# expect_ports 'PORT..' NMAP_ARGUMENT..: these ports must be open, and no other port may reply.
expect_ports() {
  local expected=$1 report found
  shift
  report=$(outside nmap -n -Pn -sS --min-rate 4000 --max-rate 4000 --max-retries 1 -oX - "$@")
  [[ $report = *'<hosts up="1"'* ]] || fail "'nmap $*' scanned nothing: $report"
  found=$(sed -n 's/.*portid="\([0-9]*\)"><state state="open".*/\1/p' <<<"$report" | xargs)
  [ "$found" = "$expected" ] || fail "'nmap $*' found the ports '$found' instead of '$expected'"
  [[ $report != *'state="closed"'* ]] || fail "'nmap $*' passed the firewall: $report"
}

dropped_packets() { ip -json -stats link show "host$1" | jq '.[0].stats64.tx.dropped'; }

# scan HOST
scan() {
  local documented=([1]='22 80 443' [2]=22) expected dropped
  expected=${documented[$1]}
  dropped=$(dropped_packets "$1")
  expect_ports "$expected" -6 -p 1-10000,31000-32000 "fd77::$1"
  [ "${public%:*}" != "10.77.0.$1" ] || expected+=" ${public#*:}"
  expect_ports "$expected" -p 1-65535 "10.77.0.$1"
  [ "$(dropped_packets "$1")" = "$dropped" ] || fail "host $1 did not receive all probes"
}

# A machine on the hosts' network can also send packets for a container's address to its host.
check_routes() {
  local index container host
  for index in "${!containers[@]}"; do
    container=${containers[index]}
    host=${endpoints[index]%:*}
    outside ip route add "$container" via "$host"
    if outside curl -s --connect-timeout 3 "$container"; then
      fail "the third machine reaches the container $container through $host"
    fi
    outside ip route delete "$container"
  done
  checked 'the third machine does not reach containers by their own addresses'
}

# tasks_on HOST
tasks_on() {
  running_tasks |
    jq -r --arg name "host$1" 'select(.host_name == $name and .app_id) | .task_id' | sort
}

# runs_none_of TASKS
runs_none_of() {
  local current
  current=$(tasks_on 1) && [ -n "$current" ] && ! grep -Fx "$1" <<<"$current"
}

reboot_first_host() {
  local lost kept
  lost=$(tasks_on 1)
  kept=$(tasks_on 2)
  machine_reboot 1
  until_ok 600 runs_none_of "$lost"
  until_ok 600 is_settled
  if grep -Fxv "$(tasks_on 2)" <<<"$kept"; then fail 'these tasks of host 2 have stopped'; fi
  checked 'host 1 has rebooted, and the tasks of host 2 have continued'
}
