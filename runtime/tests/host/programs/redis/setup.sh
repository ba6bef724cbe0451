# shellcheck shell=sh
# Packages: redis-server gosu
install -d -o redis -g redis -m 755 /data
