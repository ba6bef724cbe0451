#!/bin/sh
# Boots systemd in namespaces, and ends it when the standard input ends. Start it in the network
# namespace of the host. `FOLDER/enter PROGRAM..` runs a program there, once that file exists.
#
# Arguments: a Debian root, which is not changed; a FOLDER for its files; the host's name; and the layout
# of its control groups: unified, hybrid or legacy. With the FOLDER of a former run, it boots from
# the disk of that run.
set -eu
lower=$1 folder=$2 name=$3 layout=$4
group=tepui-host-$(stat -c %i "$folder")-$$

# Each hierarchy of version 1 as `controllers:group`.
of_version_1() { grep -v '^0:' /proc/self/cgroup | cut -d : -f 2-; }

mount_groups() {
  top=sys/fs/cgroup
  if [ "$layout" = unified ]; then
    mount -t cgroup2 none $top
    # A controller that the real host uses in version 1 is missing in version 2.
    top=run/v1
  else
    mount -t tmpfs -o mode=755 none $top
  fi
  if [ "$layout" = hybrid ]; then
    mkdir $top/unified && mount -t cgroup2 none $top/unified
  fi
  for names in $(of_version_1 | cut -d : -f 1); do
    [ "$layout $names" != 'unified name=systemd' ] || continue
    mkdir -p "$top/${names#name=}" && mount -t cgroup -o "$names" none "$top/${names#name=}"
  done
}

# Runs as process 1 of the host.
boot() {
  cd "$folder" && mkdir -p upper work root
  mount -t overlay -o "lowerdir=$lower,upperdir=upper,workdir=work" none root
  # Images and Docker Engine cannot keep their files on overlayfs.
  for path in var/lib srv tmp; do
    [ -e "${path#*/}" ] || cp -a "$lower/$path" "${path#*/}"
    mount --bind "${path#*/}" "root/$path"
  done
  cd root
  [ -e ../upper/etc/hostname ] || printf '127.0.0.1 localhost\n' >etc/hosts
  echo "$name" >etc/hostname
  # These would act on the real host, or fail.
  for unit in systemd-udevd systemd-udev-trigger systemd-sysctl systemd-modules-load \
    systemd-binfmt systemd-random-seed systemd-pstore console-getty e2scrub_reap; do
    ln -sf /dev/null "etc/systemd/system/$unit.service"
  done
  for unit in systemd-journald-audit.socket timers.target dev-hugepages.mount \
    sys-kernel-debug.mount sys-kernel-tracing.mount sys-kernel-config.mount \
    sys-fs-fuse-connections.mount proc-sys-fs-binfmt_misc.automount; do
    ln -sf /dev/null "etc/systemd/system/$unit"
  done
  mount -t proc proc proc
  for path in proc/sys proc/sysrq-trigger; do
    [ ! -e $path ] || mount --bind -o ro $path $path
  done
  # These settings belong to the network namespace, and CNI plug-ins write them.
  mount --bind /proc/sys/net proc/sys/net
  # An agent detects a reboot by this id.
  cat proc/sys/kernel/random/uuid >../boot_id
  mount --bind -o ro ../boot_id proc/sys/kernel/random/boot_id
  mount -t sysfs -o ro sysfs sys
  mount -t tmpfs -o mode=755 none dev
  mount -t tmpfs -o mode=755 none run
  for device in 'null 1 3' 'zero 1 5' 'full 1 7' 'random 1 8' 'urandom 1 9' 'tty 5 0'; do
    # shellcheck disable=SC2086 # The words are the name and the two numbers.
    set -- $device && mknod -m 666 "dev/$1" c "$2" "$3"
  done
  mkdir dev/pts dev/shm && mount -t devpts -o newinstance,ptmxmode=666 none dev/pts
  ln -s pts/ptmx dev/ptmx && : >dev/console
  mount_groups
  mkdir old && pivot_root . old && cd / && umount -l old && rmdir old && mount --make-rshared /
  risky=-sys_module,-sys_time,-sys_rawio,-syslog,-audit_control,-audit_read,-mac_admin,-wake_alarm
  # In a container, systemd takes its own arguments for those of the kernel.
  case $layout in
    unified) set -- ;;
    hybrid) set -- systemd.unified_cgroup_hierarchy=0 ;;
    legacy) set -- systemd.unified_cgroup_hierarchy=0 systemd.legacy_systemd_cgroup_controller=1 ;;
  esac
  exec env -i container=other setpriv --bounding-set=$risky /lib/systemd/systemd "$@"
}
[ $# = 4 ] || boot

# systemd changes all groups that it sees, so it gets its own in every hierarchy.
groups=$(findmnt -n -t cgroup2 -o TARGET | head -n 1)/$group
for entry in $(of_version_1); do
  names=${entry%%:*}
  groups="$groups /sys/fs/cgroup/${names#name=}${entry#*:}/$group"
done

make_group() {
  mkdir "$1"
  # A group without these settings accepts no process.
  for file in cpuset.cpus cpuset.mems; do
    [ ! -e "$1/tasks" ] || [ ! -e "$1/$file" ] || cat "$1/../$file" >"$1/$file"
  done
}

end() {
  set +e
  rm -f "$folder/enter"
  # The kernel kills all processes of the host with its first one, unless it is powered off.
  [ ! -e "/proc/${outer:-}/exe" ] || kill -KILL "${first:-$outer}"
  wait
  for path in $groups; do
    for _ in $(seq 100); do
      find "$path" -depth -type d -exec rmdir {} + 2>/dev/null
      [ -e "$path" ] || break
      sleep 0.1
    done
  done
}
trap end EXIT
trap exit INT TERM HUP

for path in $groups; do make_group "$path" && make_group "$path/session"; done
(
  for path in $groups; do echo 0 >"$path/cgroup.procs"; done
  # Only the host may be in its root group: systemd cannot move processes that it does not see.
  # shellcheck disable=SC2016 # The inner shells expand these.
  exec unshare --cgroup sh -ec 'for path in $1; do echo 0 >$path/session/cgroup.procs; done
    shift; exec "$@"' sh "$groups" unshare --mount --pid --uts --ipc --fork --kill-child \
    sh -ec 'for path in $1; do echo 0 >$path/cgroup.procs; done
    shift; exec "$@"' sh "$groups" sh "$0" "$@" boot
) </dev/null &
outer=$!
until first=$(tr -d ' ' <"/proc/$outer/task/$outer/children") && [ -n "$first" ] &&
  [ -S "/proc/$first/root/run/systemd/private" ] && [ "$(cat "/proc/$first/comm")" = systemd ]; do
  # A zombie has no such link.
  [ -e "/proc/$outer/exe" ] || exit 1
  sleep 0.02
done
echo "$first" >"$folder/pid"
cat >"$folder/new" <<END
#!/bin/sh
for path in $groups; do echo 0 >\$path/session/cgroup.procs; done
exec nsenter --all --target $first env -i HOME=/root USER=root \\
  PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin "\$@"
END
chmod +x "$folder/new" && mv "$folder/new" "$folder/enter"
cat >/dev/null
