#!/bin/sh -e
# Like the official image, it gives up root only for the server, which gets the working directory.
case $1 in -* | *.conf) set -- redis-server "$@" ;; esac
if [ "$1:$(id -u)" = redis-server:0 ]; then
  chown -R redis .
  set -- setpriv --reuid redis --regid redis --clear-groups "$@"
fi
umask 077
exec "$@"
