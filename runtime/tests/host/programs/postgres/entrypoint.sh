#!/bin/sh
# Prepares the data directory as root, and runs the server as its own user. That user must be able
# to pass through the volume's directory, whose owner and mode this script leaves as they are.
set -eu
mkdir -p "$PGDATA"
chown -R postgres "$PGDATA"
chmod 700 "$PGDATA"
if ! test -f "$PGDATA/PG_VERSION"; then
  echo "$POSTGRES_PASSWORD" >/tmp/password
  gosu postgres initdb --pwfile=/tmp/password --auth-local=trust --auth-host=scram-sha-256
  rm /tmp/password
  echo 'host all all 0.0.0.0/0 scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
exec gosu postgres "$@"
