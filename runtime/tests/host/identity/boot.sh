#!/bin/sh
# Boots a host of the test network, and runs a command on it. Killing this process kills all
# processes of the host. Only the file system in WORK_DIR.ext4 outlives them.
# Usage, in the network's hub: boot.sh INDEX IP WORK_DIR COMMAND..
set -eu
if [ $$ != 1 ]; then
  exec unshare --net --pid --kill-child --mount-proc sh "$0" "$@" 3</proc/self/ns/net
fi
index=$1 ip=$2 work_dir=$3
shift 3

ip link set lo up
ip link add eth0 address "02:00:00:00:01:0$index" type veth \
  peer name "node$index" netns /proc/self/fd/3
nsenter --net=/proc/self/fd/3 ip link set "node$index" master hub up
exec 3<&-
ip address add "$ip/24" dev eth0
ip link set eth0 up

mount -t tmpfs -o mode=755 tmpfs /run
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id

mkdir -p "$work_dir"
mount -o loop,noinit_itable "$work_dir.ext4" "$work_dir"
# A failed test cannot read this disk, but prints the standard error.
tail -F "$work_dir/logs/agent.log" >&2 &

# The shell remains process 1, and reaps orphans.
"$@" &
wait $!
