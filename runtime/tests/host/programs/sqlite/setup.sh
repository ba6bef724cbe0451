# shellcheck shell=sh
# Packages: sqlite3
mkdir -p /data
