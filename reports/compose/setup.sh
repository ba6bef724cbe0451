# shellcheck shell=bash
# Sets up the cluster on the hosts 1 to 3. Host 4 is outside of it, and has the projects, the
# operator's commands, Docker and the registry.
# shellcheck disable=SC2154 # `trial` sets the variables.

registry=registry.example:5000
images=(postgres redis nginx python mariadb wordpress prometheus gitea)

# Runs before the hosts boot.
prepare() {
  local unit
  CARGO_NET_OFFLINE=true "$hosts_top/runtime/deploy/release" --binary "$binary" --only deb --fast \
    --out "$HOSTS_DIR/dist" >"$HOSTS_DIR/release.log" 2>&1 ||
    fail "cannot build the package: $(cat "$HOSTS_DIR/release.log")"
  mkdir -p "$HOSTS_DIR/layer/etc/systemd/system"
  for unit in docker.service docker.socket containerd.service docker-registry.service; do
    ln -s /dev/null "$HOSTS_DIR/layer/etc/systemd/system/$unit"
  done
  hosts_layers=$HOSTS_DIR/layer:$hosts_layers
  checked 'built the package'
}

outside() {
  on 4 env -C /srv/trial "REGISTRY=$registry" DOCKER_BUILDKIT=0 timeout 600 "$@" </dev/null
}

tepui() { outside tepui "$@"; }

# quietly COMMAND..: shows the output only on a failure.
quietly() {
  local output
  output=$("$@" 2>&1) || fail "$*: $output"
}

# The hosts share this machine's disk, whose state is not the trial's concern.
is_well() { tepui check --ignore disk; }

start_services() {
  local host image
  for host in 1 2 3 4; do
    put $host "$HOSTS_DIR"/dist/tepui_*.deb /srv/tepui.deb
    quietly on $host 'dpkg --force-unsafe-io -i /srv/tepui.deb && rm /srv/tepui.deb
      echo 10.77.0.4 registry.example >>/etc/hosts'
  done
  put 4 "$TEPUI_TOOLS/compose/bin/docker-compose" /usr/local/bin/docker-compose
  put 4 "$hosts_top/runtime/tests/trials/network/load.py" /srv/trial/load.py
  tar -C "$apps" -c django wordpress forge | on 4 tar -C /srv/trial -x
  printf '%s\n' 'version: 0.1' 'http: {addr: ":5000"}' \
    'storage: {filesystem: {rootdirectory: /srv/images}}' | on 4 'cat >/srv/registry.yml'
  on 4 systemd-run --quiet --unit registry docker-registry serve /srv/registry.yml
  on 4 systemd-run --quiet --unit engine -p Delegate=yes dockerd --insecure-registry $registry
  until_ok 60 outside curl -fsS http://$registry/v2/
  until_ok 60 outside docker info
  for image in "${images[@]}"; do
    quietly skopeo copy --dest-tls-verify=false "oci:$oci:$image" "docker://10.77.0.4:5000/$image"
    quietly outside docker pull "$registry/$image"
  done
  checked 'the registry and Docker have the images'
}

make_cluster() {
  local host line flags
  flags="--set agent.insecure_registries=$registry --set agent.gc_disk_headroom=0"
  flags+=" --set agent.pull_images=$(IFS=, && echo "${images[*]/#/$registry/}")"
  quietly on 1 "timeout 300 tepui init --ip 10.77.0.1 $flags"
  on 1 'tepui principal add ana --may admin' 2>/dev/null |
    quietly on 4 tepui login 10.77.0.1:5050,10.77.0.2:5050,10.77.0.3:5050 --name trial
  for host in 2 3; do
    line=$(tepui token create --join master 2>/dev/null | grep -o 'tepui join .*')
    quietly on $host "timeout 300 $line $flags"
  done
  quietly tepui network enable --tunnel vxlan
  for host in 1 2 3; do quietly tepui balancer add 10.77.0.$host; done
  until_ok 300 is_well
  checked 'three hosts have the network and load balancers'
}
