#!/bin/sh
# Gives the data directory to MariaDB's user, and runs the server as that user. The first start
# creates a database and its account.
set -eu
data=/var/lib/mysql
chown -R mysql: $data
if ! test -d $data/mysql; then
  gosu mysql mariadb-install-db --datadir=$data --skip-test-db --skip-name-resolve
  cat >/tmp/first.sql <<END
create database $MARIADB_DATABASE;
grant all on $MARIADB_DATABASE.* to $MARIADB_USER identified by '$MARIADB_PASSWORD';
END
  set -- "$@" --init-file=/tmp/first.sql
fi
exec gosu mysql "$@"
