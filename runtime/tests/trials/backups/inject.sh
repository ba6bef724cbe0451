# shellcheck shell=bash
# The faults of `faults`. Each starts while restic runs, if that happens within half a minute.
# shellcheck disable=SC2154 # hosts.sh sets the variables.

kinds=(kill_master kill_scheduler kill_agent kill_restic cut_power fill_host fill_storage
  kill_storage freeze_storage)
# The kinds that have yet to happen in this round.
remaining=()
disks=/run/tepui-disks

mount_disk() { mount -o loop "$HOSTS_DIR/disk$1" "$disks/$1"; }

# Gives each host a small file system for /var/lib. The mounts end with the trial's namespace.
make_disks() {
  local host
  mkdir -p $disks
  mount -t tmpfs -o size=1m none $disks
  mkdir $disks/root
  mount -t overlay -o "ro,lowerdir=$hosts_layers" none $disks/root
  for host in 1 2 3 4; do
    mkdir "$disks/$host" "$HOSTS_DIR/host$host"
    mke2fs -q -t ext4 -m 0 -d $disks/root/var/lib "$HOSTS_DIR/disk$host" 4G >/dev/null
    mount_disk $host
    ln -s "$disks/$host" "$HOSTS_DIR/host$host/lib"
  done
  umount $disks/root && rmdir $disks/root
}

# kill_unit HOST UNIT: systemd starts it again.
kill_unit() { on "$1" systemctl kill --kill-whom main --signal KILL "$2"; }

kill_master() { host=$(leader_host) && kill_unit "$host" tepui-master; }

kill_scheduler() {
  for host in 1 2 3; do
    if request "$host:8080/v2/leader/self" >/dev/null 2>&1; then
      kill_unit "$host" tepui-service
      return
    fi
  done
  return 1
}

kill_agent() { kill_unit "$host" tepui-agent; }

# shellcheck disable=SC2016 # The host's shell expands it.
kill_restic() { on "$host" 'kill -KILL $(pgrep -x restic)'; }

is_detached() { [ -z "$(losetup --associated "$HOSTS_DIR/disk$1")" ]; }

# The disk loses all that was not written with fsync.
cut_power() {
  ip link set "host$host" down
  xfs_io -x -c shutdown "$disks/$host" || fail "cannot shut down the disk of host $host"
  host_off "$host"
  umount "$disks/$host"
  sleep "$length"
  eventually is_detached "$host" || fail "the disk of host $host is still in use"
  mount_disk "$host" || fail "cannot mount the disk of host $host"
  host_up "$host"
}

fill_disk() {
  local filler=$disks/$1/filler end=$((SECONDS + length)) free
  fallocate -l 4G "$filler" 2>/dev/null || true
  # Also take the space that is freed meanwhile.
  while [ $SECONDS -lt $end ]; do
    head -c 100M /dev/zero >>"$filler" 2>/dev/null || true
    sleep 1
  done
  free=$(df --output=avail -k "$disks/$1" | tail -n 1)
  rm "$filler"
  [ "$free" -lt 20000 ]
}

fill_host() { fill_disk "$host"; }

fill_storage() { fill_disk 4; }

kill_storage() { kill_unit 4 storage; }

freeze_storage() {
  on 4 systemctl kill --signal STOP storage || return
  sleep "$length"
  on 4 systemctl kill --signal CONT storage
}

# Sets $host to one on which restic runs. The search starts at $host.
find_restic() {
  local end=$((SECONDS + 30))
  until on "$host" pgrep -x restic >/dev/null; do
    [ $SECONDS -lt $end ] || return 0
    host=$((host % 3 + 1))
    sleep 0.1
  done
}

# Adds the fault to the file `injected`, unless it has missed its target.
inject_next() {
  [ ${#remaining[@]} != 0 ] || remaining=("${kinds[@]}")
  local index=$((RANDOM % ${#remaining[@]})) host=$((RANDOM % 3 + 1))
  local length=$((10 + RANDOM % 60)) pause=$((5 + RANDOM % 20))
  local kind=${remaining[index]} _
  remaining=("${remaining[@]:0:index}" "${remaining[@]:index+1}")
  for _ in 1 2 3 4 5; do
    find_restic
    if $kind; then
      echo "$kind" >>injected
      echo "$(date +%T) $kind has ended (host $host)"
      break
    fi
    sleep 2
  done
  sleep $pause
}
