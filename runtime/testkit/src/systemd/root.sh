#!/bin/sh
# Makes the root file system of test hosts with systemd in the folder $1, unless it is there. It has
# this host's release of Debian, from this host's mirror. Needs root and mmdebstrap.
set -eu
root=$1
packages=systemd,systemd-sysv,dbus,procps,iproute2,curl
packages=$packages,containernetworking-plugins,iptables,nftables,conntrack,wireguard-tools,haproxy
# A root with other packages is replaced.
[ "$(cat "$root/etc/tepui-test-packages" 2>/dev/null)" != "$packages" ] || exit 0
. /etc/os-release
# shellcheck disable=SC2016 # apt-get expands this.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' "Codename: $VERSION_CODENAME" |
  head -n 1)
mkdir -p "$(dirname "$root")"
# A run that failed has left this folder. Its mounts have ended with its namespace.
rm -rf --one-file-system "$root.new"
unshare --mount mmdebstrap --quiet --mode=root --variant=apt \
  --include="$packages" \
  --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/locale/*' \
  --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
  "$VERSION_CODENAME" "$root.new" "deb $mirror $VERSION_CODENAME main"
# Each host gets an id of its own when it boots.
: >"$root.new/etc/machine-id"
rm -f "$root.new/var/lib/dbus/machine-id"
# Agents start HAProxy themselves.
rm -f "$root.new/etc/systemd/system/multi-user.target.wants/haproxy.service"
echo "$packages" >"$root.new/etc/tepui-test-packages"
rm -rf --one-file-system "$root"
mv "$root.new" "$root"
