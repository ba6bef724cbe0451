# shellcheck shell=sh
# Packages: mariadb-server gosu pwgen tzdata
# The package has created a database, but the image must start without one.
rm -rf /var/lib/mysql /var/lib/mariadb
install -d -o mysql -g mysql -m 755 /var/lib/mysql
install -d -o mysql -g mysql -m 1777 /run/mysqld
mkdir -p /docker-entrypoint-initdb.d
cat >/etc/mysql/mariadb.conf.d/99-image.cnf <<END
[mariadbd]
datadir = /var/lib/mysql
bind-address = 0.0.0.0
skip-name-resolve
END
