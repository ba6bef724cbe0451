#!/bin/sh
# Runs a command as root under user-mode Linux, a kernel with only cgroup v2. The command can read
# this machine's files. Its TMPDIR is an empty disk.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
shim=$(dirname "$0")/../../../agent/isolation/tests/kernel/cgroup/uml.c
cc -shared -fPIC -O1 -o "$folder/uml.so" "$shim"
mkdir "$folder/tmp" && mke2fs -q -t ext4 "$folder/disk" 4G >/dev/null
printf '%s\0' "$@" >"$folder/command"
cat >"$folder/init" <<END
#!/bin/sh
$(export -p | grep -E '^export (PATH|TEPUI_TOOLS|TEPUI_TEST_[A-Z]*|CARGO_BIN_EXE_tepui)=')
export TMPDIR=$folder/tmp
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount /dev/ubda \$TMPDIR
mount -t cgroup2 none /sys/fs/cgroup
echo +cpu +memory +pids >/sys/fs/cgroup/cgroup.subtree_control
for module in overlay veth llc stp crc-ccitt ipv6 bridge; do
  busybox insmod \$(find /usr/lib/uml/modules -name \$module.ko)
done
xargs -0 -a $folder/command env 2>&1
echo "ended with status \$?"
echo o >/proc/sysrq-trigger; sleep 10
END
chmod +x "$folder/init"
HOME=$folder LD_PRELOAD=$folder/uml.so timeout 1800 linux.uml mem=2G quiet "ubd0=$folder/disk" \
  root=/dev/root rootfstype=hostfs rootflags=/ ro con=null con0=null,fd:1 "init=$folder/init" |
  tee "$folder/log"
grep -q '^ended with status 0' "$folder/log"
