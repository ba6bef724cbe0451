#!/bin/sh
# Makes the root file system of test hosts with systemd in the folder $1, unless it is there. It has
# this host's release of Debian, from this host's mirror. Needs root and mmdebstrap.
set -eu
root=$1
[ ! -e "$root" ] || exit 0
. /etc/os-release
# shellcheck disable=SC2016 # apt-get expands this.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' "Codename: $VERSION_CODENAME" |
  head -n 1)
mkdir -p "$(dirname "$root")"
# A run that failed has left this folder. Its mounts have ended with its namespace.
rm -rf --one-file-system "$root.new"
unshare --mount mmdebstrap --quiet --mode=root --variant=apt \
  --include=systemd,systemd-sysv,dbus,procps,iproute2,curl \
  --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/locale/*' \
  --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
  "$VERSION_CODENAME" "$root.new" "deb $mirror $VERSION_CODENAME main"
# Each host gets an id of its own when it boots.
: >"$root.new/etc/machine-id"
rm -f "$root.new/var/lib/dbus/machine-id"
mv "$root.new" "$root"
