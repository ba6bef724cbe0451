# shellcheck shell=bash
# Provides the hosts 1 and 2 as virtual machines, and host 4 as a machine outside the cluster. Host 4
# has the registry, the name server, the site's visitors and the port scanner.
# shellcheck disable=SC2154 # `trial` sets the variables.

# Runs before the trial enters its namespaces, and again in them.
prepare() {
  local unit
  hosts_root nginx-light postgresql-15 docker-registry dnsmasq-base nmap jq
  if [ -z "${HOSTS_DIR:-}" ]; then
    "$here/build-disk" "$TEPUI_TOOLS/debian-13" || fail 'cannot build the disk of the machines'
    return
  fi
  mkdir -p "$HOSTS_DIR/layer/etc/systemd/system"
  for unit in postgresql postgresql@ nginx docker-registry; do
    ln -s /dev/null "$HOSTS_DIR/layer/etc/systemd/system/$unit.service"
  done
  hosts_layers=$HOSTS_DIR/layer:$hosts_layers
}

outside() { on 4 env -C /srv/trial "$@"; }

start_outside() {
  local file
  host_up 4
  for file in "$here"/{push-images,../registry.sh}; do put 4 "$file" "/srv/trial/${file##*/}"; done
  printf '%s\n' 'version: 0.1' 'http: {addr: ":5000"}' \
    'storage: {filesystem: {rootdirectory: /srv/images}}' |
    outside tee registry.yml >/dev/null
  on 4 'ip address add fd77::4/64 dev eth0 nodad
    systemd-run --quiet docker-registry serve /srv/trial/registry.yml
    systemd-run --quiet dnsmasq --keep-in-foreground --no-resolv --no-hosts --local=/#/ \
      --host-record=registry.example,10.77.0.4'
  until_ok 30 outside curl -fsS http://localhost:5000/v2/
  outside ./push-images
  checked 'the registry has the images'
}

# credential NAME: prints the kernel argument that passes the standard input to systemd.
credential() { echo "systemd.set_credential_binary=$1:$(base64 -w 0)"; }

# These kernel arguments save time on an emulated CPU.
for_emulation='mitigations=off norandmaps init_on_alloc=0 cryptomgr.notests nowatchdog tsc=reliable'
for_emulation+=' systemd.ssh_auto=no'
for_emulation+=$(printf ' systemd.mask=%s' ldconfig.service systemd-binfmt.service timers.target \
  serial-getty@ttyS0.service apparmor.service)

# machine_start N: after this, `on N` and `put N` use SSH.
machine_start() {
  local files=$TEPUI_TOOLS/debian-13 arguments
  ip tuntap add "host$1" mode tap
  # With a long queue, a busy machine loses no probe of a scan.
  ip link set "host$1" master hosts txqueuelen 32767 up
  # The kernel needs no initrd for an NVMe disk.
  arguments="root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet $for_emulation"
  arguments+=" systemd.firstboot=off systemd.hostname=host$1"
  arguments+=" $(credential ssh.authorized_keys.root <"$HOSTS_DIR/key.pub")"
  arguments+=" $(printf '%s\n' '[Match]' 'Driver=virtio_net' '[Network]' "Address=10.77.0.$1/24" \
    "Address=fd77::$1/64" 'Gateway=10.77.0.254' 'DNS=10.77.0.4' |
    credential network.network.50-trial)"
  # With `snapshot`, QEMU writes to a temporary file, which outlives a reboot of the machine.
  # With `-icount`, a busy machine's clock counts instructions, so that the deadlines of Tepui and of
  # the guides do not depend on the speed of the emulation. The clocks drift apart by minutes.
  (TMPDIR=$HOSTS_DIR qemu-system-x86_64 -accel tcg -icount shift=1 -m 3G -nodefaults \
    -display none -serial "file:$HOSTS_DIR/host$1.console" -device virtio-rng-pci \
    -kernel "$files/vmlinuz" -append "$arguments" \
    -drive "file=$files/disk,format=raw,if=none,id=disk,snapshot=on" \
    -device nvme,drive=disk,serial=1 \
    -netdev "tap,id=net,ifname=host$1,script=no,downscript=no" \
    -device "virtio-net-pci,netdev=net,romfile=,mac=02:00:0a:4d:00:0$1" </dev/null &)
  mkdir "$HOSTS_DIR/host$1"
  install /dev/stdin "$HOSTS_DIR/host$1/enter" <<END
#!/bin/bash
exec ssh -F "$HOSTS_DIR/ssh_config" 10.77.0.$1 "\${*@Q}"
END
}

# machine_wait N
machine_wait() {
  until_ok 600 on "$1" true || fail "host $1 does not boot: $(tail -n 30 "$HOSTS_DIR/host$1.console")"
  on "$1" systemctl is-system-running --wait >/dev/null ||
    fail "units of host $1 have failed: $(on "$1" systemctl --failed --no-legend)"
}

start_machines() {
  local host
  ssh-keygen -q -t ed25519 -N '' -f "$HOSTS_DIR/key"
  # A login is slow on an emulated CPU, so all commands share one connection.
  printf '%s\n' 'User root' "IdentityFile $HOSTS_DIR/key" 'IdentitiesOnly yes' 'BatchMode yes' \
    "UserKnownHostsFile $HOSTS_DIR/known_hosts" 'StrictHostKeyChecking accept-new' \
    'LogLevel ERROR' 'ConnectTimeout 60' 'ServerAliveInterval 30' 'ControlMaster auto' \
    "ControlPath $HOSTS_DIR/ssh-%h" 'ControlPersist yes' >"$HOSTS_DIR/ssh_config"
  for host in 1 2; do machine_start $host; done
  for host in 1 2; do
    machine_wait $host
    on $host "printf '%s\n' '127.0.0.1 localhost' '127.0.1.1 host$host' >/etc/hosts"
    expect cgroup2fs on $host stat --file-system --format %T /sys/fs/cgroup
  done
  checked "booted Debian $(on 1 cat /etc/debian_version) with Linux $(on 1 uname -r) twice"
}

# on_both FUNCTION: calls it for both machines at once, with the host's number.
on_both() {
  local first
  "$1" 1 &
  first=$!
  "$1" 2
  wait $first
}

boot_id() { on "$1" cat /proc/sys/kernel/random/boot_id; }

has_rebooted() {
  local current
  current=$(boot_id "$1") && [ "$current" != "$2" ]
}

# machine_reboot N
machine_reboot() {
  local previous
  previous=$(boot_id "$1")
  # The shutdown can close the connection before the command has returned.
  on "$1" systemctl reboot || true
  ssh -F "$HOSTS_DIR/ssh_config" -O exit "10.77.0.$1" 2>/dev/null || true
  until_ok 600 has_rebooted "$1" "$previous"
  machine_wait "$1"
}
