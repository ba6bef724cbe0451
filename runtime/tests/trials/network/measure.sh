# shellcheck shell=bash
# The measurements that need a quiet cluster.
# shellcheck disable=SC2154 # `trial` sets the variables.

# gigabits COMMAND..: runs the iperf3 client that ends this command.
gigabits() {
  "$@" --time 2 --json | outside jq -e '.end.sum_received.bits_per_second / 1e7 | round / 100'
}

# add_bare_tunnel HOST PEER: a second VXLAN device with the MTU of Tepui's.
add_bare_tunnel() {
  on "$1" "ip link add bare mtu \$(cat /sys/class/net/tepui-net/mtu) type vxlan id 9 dstport 4789 \
      remote 10.77.0.$2 dev eth0
    ip address add 192.168.9.$1/24 dev bare && ip link set bare up"
}

measure_throughput() {
  local bare=() named=() best_bare best_named _
  run_python /speed/server b 'iperf3 --server'
  run_python /speed/client c 'python3 -c "import signal; signal.pause()"'
  add_bare_tunnel 2 3
  add_bare_tunnel 3 2
  on 2 systemd-run --quiet --unit bare iperf3 --server
  until_ok 30 on 3 iperf3 --bytes 1K --client 192.168.9.2
  until_ok 30 tepui exec /speed/client -- iperf3 --bytes 1K --client server
  for _ in 1 2 3 4 5; do
    bare+=("$(gigabits on 3 iperf3 --client 192.168.9.2)")
    named+=("$(gigabits tepui exec /speed/client -- iperf3 --client server)")
  done
  best_bare=$(printf '%s\n' "${bare[@]}" | sort -n | tail -n 1)
  best_named=$(printf '%s\n' "${named[@]}" | sort -n | tail -n 1)
  add_table_row throughput 'host to host, over a bare tunnel' "${bare[@]}" "$best_bare"
  add_table_row throughput 'container to container, by name' "${named[@]}" "$best_named"
  facts[throughput_ratio]=$(awk "BEGIN { printf \"%.0f\", 100 * $best_named / $best_bare }")
  on 2 'systemctl stop bare && ip link delete bare'
  on 3 ip link delete bare
  quietly tepui destroy /speed/client --yes
  quietly tepui destroy /speed/server --yes
  checked "a connection by name has ${facts[throughput_ratio]} % of the bare tunnel's throughput"
}

measure_time_to_https() {
  local site start command
  for site in site1 site2 site3; do
    start=$(now_ms)
    tepui run - >/dev/null <<END_OF_FILE &
id: /shop/$site
cpus: 0.1
mem: 64
container: {type: MESOS, docker: {image: "registry.example:5000/nginx"}}
networks: [{mode: container}]
healthChecks: [{protocol: MESOS_HTTP, port: 80, path: /up, delaySeconds: 0, intervalSeconds: 2}]
publish: [{domain: $site.example, port: 80}]
END_OF_FILE
    command=$!
    until_ok 90 visit https://$site.example/up
    facts[https]+="${facts[https]:+, }$(seconds $(($(now_ms) - start))) s"
    wait $command
  done
  checked "from tepui run to HTTPS: ${facts[https]}"
}

measure_one_change() {
  local output pattern='median change: ([0-9.]+) ms with 100 apps, ([0-9.]+) ms .* ratio ([0-9.]+)'
  output=$("$host_tests" --ignored --nocapture one_change 2>&1) || fail "$output"
  [[ $output =~ $pattern ]] || fail "$host_tests printed no measurement: $output"
  add_table_row one_change "${BASH_REMATCH[@]:1}"
  checked "${BASH_REMATCH[0]}"
}
