# shellcheck shell=bash
# Changes and breaks the cluster while three clients send requests. load.py describes their logs.
# shellcheck disable=SC2154 # `trial` sets the variables.

clients=(nginx direct name)

now_ms() { date +%s%3N; }

# seconds MILLISECONDS
seconds() { awk -v ms="$1" 'BEGIN { printf "%.2f", ms / 1000 }'; }

# run_python ID RACK COMMAND: starts one container of the Python image on the network.
run_python() {
  tepui run - <<END_OF_FILE
id: $1
cmd: exec $3
cpus: 0.5
mem: 256
constraints: [[rack, IS, $2]]
container: {type: MESOS, docker: {image: "registry.example:5000/python"}}
networks: [{mode: container}]
END_OF_FILE
}

start_load() {
  local file
  outside sh -c ': >nginx.log; : >direct.log'
  start_outside load-nginx -p StandardOutput=append:/srv/trial/nginx.log \
    python3 load.py https://shop.example/nginx 10 new roots.pem
  start_outside load-direct -p StandardOutput=append:/srv/trial/direct.log \
    python3 load.py https://shop.example/api 20 reuse roots.pem
  run_python /visitors/load a 'python3 /srv/trial/load.py http://api.shop:8000/name 20 new'
  file=$(find "$HOSTS_DIR/host1/lib/tepui/node/agent" -path '*visitors_load*' -name stdout \
    -printf '%T@ %p\n' | sort -n | tail -n 1 | cut -d ' ' -f 2-)
  ln -sf "$file" name.log
  ln -sf "$HOSTS_DIR"/host4/srv/trial/{nginx,direct}.log .
  wait_for_requests "$(now_ms)"
}

stop_load() {
  on 4 systemctl stop load-nginx load-direct
  quietly tepui destroy /visitors/load --yes
}

# requests CLIENT FROM UNTIL: prints those that were open at some time in between.
requests() {
  awk -v from="$2" -v until="$3" '$1 ~ /^[0-9]+$/ && $1 + $2 >= from && $1 < until' "$1.log"
}

has_request_after() { requests "$1" "$2" $(($2 + 600000)) | grep ' ok '; }

# wait_for_requests TIME: waits until all requests from before that time have ended or timed out.
wait_for_requests() {
  local client
  for client in "${clients[@]}"; do until_ok 60 has_request_after "$client" $(($1 + 5500)); done
}

# under_load TITLE COMMAND..: adds a row to the report, and remembers if a request failed.
under_load() {
  local title=$1 start end client cells=() slowest
  shift
  start=$(now_ms)
  "$@"
  # The last effects of a command can follow its end.
  end=$(($(now_ms) + 2000))
  wait_for_requests "$end"
  : >step.log
  for client in "${clients[@]}"; do
    requests "$client" "$start" "$end" | tee -a step.log >client.log
    cells+=("$(awk '$4 != "ok" { failed++ } END { print failed + 0, "of", NR }' client.log)")
  done
  slowest=$(sort -nk 2 step.log | awk 'END { print $2 }')
  add_table_row changes "$title" "${cells[@]}" "$(seconds "$slowest")"
  checked "$title; failed requests: ${cells[0]}, ${cells[1]}, ${cells[2]}"
  if grep -m 10 ' failed ' step.log; then
    misses+=("Requests failed during this step: $title.")
  fi
}

has_instances() {
  on "$1" pgrep -f '^python3 /srv/trial/api.py' && on "$1" pgrep -f '^nginx: master'
}

# Instances do not move back to a host. Without any, a step on that host would test nothing.
spread_to() {
  local _
  for _ in 1 2 3; do
    if has_instances "$1" >/dev/null; then return; fi
    rolling_update
  done
  fail "host $1 gets no instances"
}

rolling_update() {
  outside sed -i "s/RELEASE: v[0-9]*/RELEASE: v$(now_ms)/" shop.yaml
  quietly tepui run shop.yaml --yes
}

scale_up_and_down() {
  local _
  for _ in 1 2 3 4 5; do
    quietly tepui scale /shop/api 1 --yes
    quietly tepui scale /shop/api 2 --yes
    # The new instance must get its first requests before the next round can stop it.
    until_ok 30 has_request_after name $(($(now_ms) + 1500))
  done
}

# drain HOST [FLAG]
drain() {
  quietly tepui drain "10.77.0.$1" "${@:2}" --wait --yes
  ! has_instances "$1" >/dev/null || fail "host $1 has instances after its drain"
  quietly tepui reactivate "10.77.0.$1" --yes
  until_ok 90 is_well
}

serial() { visit -o /dev/null -w '%{certs}' https://shop.example/up | grep -i -m 1 '^Serial'; }

serial_differs() {
  local current
  current=$(serial) && [ "$current" != "$1" ]
}

# renewal [COMMAND..]: waits for the next certificate.
renewal() {
  local before
  before=$(serial)
  [ $# = 0 ] || quietly "$@"
  until_ok 60 serial_differs "$before"
}

# Each host takes its turn, so both the leading master and the leading scheduler are killed.
kill_leaders() {
  local host
  for host in 1 2 3; do
    on $host 'systemctl kill --kill-whom main --signal KILL tepui-master tepui-service
      systemctl stop tepui-master tepui-service'
    until_ok 90 tepui apps /shop/api
    on $host systemctl start tepui-master tepui-service
    until_ok 90 is_well
  done
}

restart_units() {
  on "$1" systemctl restart tepui.target
  until_ok 90 is_well
}

change_under_load() {
  local start
  under_load 'a certificate is renewed when it is due' renewal
  under_load 'a certificate from another CA' renewal enable_acme "$lasting_ca"
  under_load 'a rolling update of nginx and the API' rolling_update
  start=$(now_ms)
  under_load 'the API scales from one instance to two and back, five times' scale_up_and_down
  report_first_requests "$start"
  quietly tepui scale /shop/api 3 --yes
  spread_to 2
  under_load "\`tepui drain --start-first\`" drain 2 --start-first
  spread_to 3
  under_load "\`tepui drain\`" drain 3
  under_load 'the leaders are killed' kill_leaders
  spread_to 2
  under_load "\`systemctl restart tepui.target\` on the load balancer's host" restart_units 1
  under_load 'the same on another host' restart_units 2
}

# report_first_requests TIME: covers the API's instances that have started since.
report_first_requests() {
  local client delays label
  for client in name direct; do
    mapfile -t delays < <(awk -v start="$1" '$4 == "ok" && !seen[$5]++ && $1 > start { print $7 }' \
      "$client.log" | sort -n)
    [ ${#delays[@]} != 0 ] || fail 'no new instance has received a request'
    label='by name'
    [ $client = name ] || label='through HAProxy'
    add_table_row first_requests "$label" ${#delays[@]} "$(seconds "${delays[0]}")" \
      "$(seconds "${delays[${#delays[@]} / 2]}")" "$(seconds "${delays[-1]}")"
  done
}

leading_master() { tepui masters | sed -n 's/.* leads .* 10\.77\.0\.\([0-9]*\):.*/\1/p' | grep .; }

# Moves the leading master away from the load balancer's host, and the leading scheduler to that
# master. Prints their host.
gather_leaders() {
  local leader host
  on 1 systemctl stop tepui-master
  until_ok 90 leading_master
  on 1 systemctl start tepui-master
  until_ok 90 is_well
  leader=$(leading_master)
  [ "$leader" != 1 ] || fail 'the master of host 1 leads again'
  for host in 1 2 3; do [ $host = "$leader" ] || on $host systemctl stop tepui-service; done
  until_ok 90 tepui apps /shop/api
  for host in 1 2 3; do on $host systemctl start tepui-service; done
  until_ok 90 is_well
  echo "$leader"
}

cut_power() {
  local host start end client failed last_start last_end last_slow times
  host=$(gather_leaders)
  spread_to "$host"
  start=$(now_ms)
  host_off "$host"
  end=$((start + 30000))
  wait_for_requests "$end"
  for client in "${clients[@]}"; do
    read -r failed last_start last_end last_slow < <(requests "$client" "$start" "$end" |
      awk -v cut="$start" 'function max(a, b) { return a > b ? a : b }
        $4 != "ok" { failed++; began = max(began, $1 - cut); ended = max(ended, $1 + $2 - cut) }
        $4 != "ok" || $2 >= 1000 { slow = max(slow, $1 - cut) }
        END { print failed + 0, began + 0, ended + 0, slow + 0 }')
    times=("$(seconds "$last_start")" "$(seconds "$last_end")")
    [ "$failed" != 0 ] || times=(- -)
    add_table_row power_cut "\`$client\`" "$failed" "${times[@]}" "$(seconds "$last_slow")"
    if [ "$last_start" -gt 5000 ]; then
      misses+=("Requests of \`$client\` still failed 5 s after the power cut.")
    fi
  done
  facts[lost_host]=$(requests name "$start" "$end" |
    awk -v cut="$start" '$3 >= 1000 && $1 > last { last = $1 }
      END { if (last) printf "%.2f", (last - cut) / 1000 }')
  [ -n "${facts[lost_host]}" ] || fail 'no connection went to the lost host'
  checked "the lost host got its last connection after ${facts[lost_host]} s"
}
