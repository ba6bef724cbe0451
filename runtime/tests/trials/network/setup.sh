# shellcheck shell=bash
# Sets up the cluster on the hosts 1 to 3. Host 4 is outside of it, and has the operator's commands,
# the registry, the CAs and the site's visitors.
# shellcheck disable=SC2154 # `trial` sets the variables.

build_package() {
  CARGO_NET_OFFLINE=true "$hosts_top/runtime/deploy/release" --binary "$binary" --only deb --fast \
    --out "$HOSTS_DIR/dist" >"$HOSTS_DIR/release.log" 2>&1 ||
    fail "cannot build the package: $(cat "$HOSTS_DIR/release.log")"
  checked 'built the package'
}

# Runs before the hosts boot.
mask_units() {
  local unit
  mkdir -p "$HOSTS_DIR/layer/etc/systemd/system"
  for unit in postgresql postgresql@ nginx docker-registry iperf3; do
    ln -s /dev/null "$HOSTS_DIR/layer/etc/systemd/system/$unit.service"
  done
  hosts_layers=$HOSTS_DIR/layer:$hosts_layers
}

outside() { on 4 env -C /srv/trial timeout 180 "$@"; }

tepui() { outside tepui "$@"; }

# start_outside UNIT COMMAND..
start_outside() { on 4 systemd-run --quiet --working-directory /srv/trial --unit "$@"; }

# quietly COMMAND..: shows the output only on a failure.
quietly() {
  local output
  output=$("$@" 2>&1) || fail "$output"
}

# The hosts share this machine's disk, whose state is not the trial's concern.
is_well() { tepui check --ignore disk; }

# start_pebble PORT LIFETIME_SECONDS: adds the CA's root certificate to roots.pem.
start_pebble() {
  outside tee "pebble-$1.json" >/dev/null <<END_OF_FILE
{"pebble": {"listenAddress": ":$1", "managementListenAddress": ":$(($1 + 1000))",
  "certificate": "ca.pem", "privateKey": "ca.key", "httpPort": 80, "tlsPort": 443,
  "certificateValidityPeriod": $2}}
END_OF_FILE
  start_outside "pebble-$1" env PEBBLE_VA_NOSLEEP=1 pebble -strict -config "pebble-$1.json"
  until_ok 30 outside sh -c \
    "curl -fsS --cacert ca.pem https://ca.example:$(($1 + 1000))/roots/0 >>roots.pem"
}

# install_on HOST PACKAGE: also restarts the units that are running.
install_on() {
  put "$1" "$2" /srv/tepui.deb
  quietly on "$1" 'dpkg --force-unsafe-io -i /srv/tepui.deb && rm /srv/tepui.deb'
}

# start_services PACKAGE
start_services() {
  local host file
  for host in 1 2 3 4; do
    install_on $host "$1"
    on $host 'echo 10.77.0.4 registry.example ca.example >>/etc/hosts
      echo 10.77.0.1 shop.example site1.example site2.example site3.example >>/etc/hosts'
  done
  for file in "$here"/{*.py,*.yaml,push-images,../registry.sh}; do
    put 4 "$file" "/srv/trial/${file##*/}"
  done
  printf '%s\n' 'version: 0.1' 'http: {addr: ":5000"}' \
    'storage: {filesystem: {rootdirectory: /srv/images}}' |
    outside tee registry.yml >/dev/null
  start_outside registry docker-registry serve registry.yml
  until_ok 30 outside curl -fsS http://localhost:5000/v2/
  outside ./push-images
  quietly outside openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem \
    -subj /CN=ca.example -addext subjectAltName=DNS:ca.example \
    -addext basicConstraints=critical,CA:FALSE
  start_pebble "$brief_ca" 60
  start_pebble "$lasting_ca" 86400
  checked 'the registry has the images, and the CAs run'
}

# agent_flags RACK
agent_flags() {
  echo "--set agent.attributes=rack:$1 --set agent.insecure_registries=registry.example:5000" \
    "--set agent.pull_images=registry.example:5000/nginx,registry.example:5000/python" \
    "--set agent.gc_disk_headroom=0"
}

# join_master HOST RACK
join_master() {
  local line
  line=$(tepui token create --join master | grep -o 'tepui join .*')
  quietly on "$1" "timeout 180 $line $(agent_flags "$2")"
}

enable_acme() {
  tepui acme enable --agree_to_terms --email ops@example.com \
    --directory "https://ca.example:$1/dir" --ca_file ca.pem
}

make_cluster() {
  quietly on 1 "timeout 180 tepui init --ip 10.77.0.1 $(agent_flags a)"
  on 1 'tepui principal add ana --may admin' 2>/dev/null |
    tepui login 10.77.0.1:5050,10.77.0.2:5050,10.77.0.3:5050 --name trial
  join_master 2 b
  join_master 3 c
  tepui network enable --tunnel vxlan
  tepui network
  tepui balancer add 10.77.0.1
  enable_acme "$brief_ca"
  until_ok 90 is_well
  checked 'three hosts have the network, a load balancer and ACME'
}
