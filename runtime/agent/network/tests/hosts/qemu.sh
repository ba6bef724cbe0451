#!/usr/bin/env bash
# Usage: qemu.sh KERNEL PROGRAM [ARGUMENT...]
# Runs a program as root in a virtual machine without a disk or a network card. KERNEL is the
# directory into which a Debian kernel package was extracted.
set -euo pipefail
kernel=$1 program=$2
shift 2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$root"/{bin,dev,modules,proc,run,sys,tmp}

# Copies a program to this path in the guest, together with its libraries.
add_program() {
  install -D "$1" "$root$2"
  { ldd "$1" 2>/dev/null || true; } | awk '{ for (i = 1; i <= NF; i++) if ($i ~ /^\//) print $i }' |
    xargs -r cp --dereference --no-clobber --parents --target-directory="$root"
}

# Lists a module after those that it depends on. A module that is built in has no file.
add_module() {
  local file dependency
  file=$(find "$kernel" -name "${1//[_-]/[_-]}.ko" -print -quit)
  if [ -z "$file" ] || [ -e "$root/modules/${file##*/}" ]; then
    return
  fi
  cp "$file" "$root/modules/"
  for dependency in $(tr '\0' '\n' <"$file" | sed -n 's/^depends=//p' | tr , ' '); do
    add_module "$dependency"
  done
  echo "${file##*/}" >>"$root/modules/order"
}

add_program "$program" /bin/program
for name in sh busybox ip bridge nft wg conntrack unshare; do
  add_program "$(PATH=$PATH:/usr/sbin command -v "$name")" "/bin/$name"
done
for name in ptp host-local portmap; do
  add_program "/usr/lib/cni/$name" "/usr/lib/cni/$name"
done
install -D /etc/protocols "$root/etc/protocols"
for name in crc32c_generic wireguard vxlan veth bridge nf_conntrack_netlink nft_chain_nat nft_nat \
  nft_masq nft_ct nft_numgen nft_fib_inet nft_reject_inet; do
  add_module "$name"
done

cat >"$root/init" <<END
#!/bin/sh
export PATH=/bin
busybox mount -t proc proc /proc
busybox mount -t sysfs sysfs /sys
busybox mount -t devtmpfs devtmpfs /dev
busybox ln -s /proc/self/fd/0 /dev/stdin
while read -r module; do busybox insmod "/modules/\$module" 2>/dev/null; done </modules/order
program ${*@Q}
busybox poweroff -f
END
chmod +x "$root/init"
(cd "$root" && find . | busybox cpio -o -H newc >"$work/initrd" 2>/dev/null)

timeout 600 qemu-system-x86_64 -accel tcg -m 512 -nodefaults -display none -serial stdio \
  -no-reboot -kernel "$kernel"/boot/vmlinuz-* -initrd "$work/initrd" \
  -append 'console=ttyS0 quiet panic=-1 mitigations=off' </dev/null
