#!/bin/sh
# Creates the root file system of the program $1 in the directory $2. Installs the packages unless
# the directory already has them, and then runs the program's setup.sh. Needs root and mmdebstrap.
set -eu
sources=$(dirname "$0")/$1 root=$2
release=trixie
packages=$(sed -n 's/^# Packages: //p' "$sources/setup.sh")

if [ "$(cat "$root/etc/test-packages" 2>/dev/null)" != "$release $packages" ]; then
  # shellcheck disable=SC2016 # apt-get expands this.
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | head -n 1)
  mkdir -p "$(dirname "$root")"
  rm -rf --one-file-system "$root"
  unshare --mount mmdebstrap --quiet --mode=root --variant=essential --include="$packages" \
    --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/locale/*' \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
    "$release" "$root" "deb $mirror $release main"
  echo "$release $packages" >"$root/etc/test-packages"
fi
chroot "$root" sh -eu <"$sources/setup.sh"
