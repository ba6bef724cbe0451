# shellcheck shell=sh
# Packages: postgresql-17 gosu
# The package has created a database, but the image must start without one.
rm -rf /var/lib/postgresql /etc/postgresql /run/postgresql
install -d -o postgres -g postgres -m 1777 /var/lib/postgresql
install -d -o postgres -g postgres -m 3777 /run/postgresql
mkdir -p /docker-entrypoint-initdb.d
sed -i "s/^#listen_addresses.*/listen_addresses = '*'/" \
  /usr/share/postgresql/17/postgresql.conf.sample
# Only JIT compilation needs these, and they are half of the image.
rm -f /usr/lib/*/libLLVM* /usr/lib/*/libz3*
