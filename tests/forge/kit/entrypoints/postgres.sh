#!/bin/sh -e
# Like the official image, it demands a password, and sets up a new database on a temporary server.
# That server answers `pg_isready` on the local socket, but not over TCP.
case $1 in -*) set -- postgres "$@" ;; esac
[ "$1" = postgres ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
  chown -R postgres "$PGDATA" /var/run/postgresql
  exec setpriv --reuid postgres --regid postgres --clear-groups "$0" "$@"
fi
[ ! -e "$PGDATA/PG_VERSION" ] || exec "$@"

method=${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}
if [ -z "$POSTGRES_PASSWORD" ] && [ "$method" != trust ]; then
  echo "a new database needs POSTGRES_PASSWORD" >&2
  exit 1
fi
echo "${POSTGRES_PASSWORD:-unused}" | initdb --no-sync --auth=trust --pwfile=/dev/stdin
echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
echo "host all all all $method" >>"$PGDATA/pg_hba.conf"
pg_ctl start --options="-c listen_addresses="
for script in /docker-entrypoint-initdb.d/*.sql; do
  [ ! -e "$script" ] || psql --set=ON_ERROR_STOP=1 --file="$script"
done
pg_ctl stop
exec "$@"
