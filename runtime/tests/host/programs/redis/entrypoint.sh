#!/bin/sh
# Gives the working directory to Redis' user, and runs the server as that user.
set -eu
chown -R redis .
umask 077
exec gosu redis "$@"
