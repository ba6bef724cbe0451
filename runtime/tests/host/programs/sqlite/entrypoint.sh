#!/bin/sh
# Stands for an app that keeps its data in SQLite.
trap exit TERM
sleep infinity &
wait
