#!/bin/sh
# Installs WordPress into the volume at the first start. Later starts change no owners, and Apache's
# workers do not run as root, so the site works only if the volume keeps its owners.
set -eu
if ! test -f wp-settings.php; then
  cp -R /usr/src/wordpress/. .
  cp wp-config-docker.php wp-config.php
  chown -R www-data: .
fi
exec "$@"
