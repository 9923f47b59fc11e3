# Start the primary, or the standby. The standby copies the primary at every start, which undoes a promotion.
set -eu

# PostgreSQL refuses to run as root, and an embedded service has the user who runs Forge.
[ "$(id -u)" != 0 ] || exec unshare --map-user=nobody sh "$0"

# Debian and Ubuntu keep the server's programs off PATH.
for folder in /usr/lib/postgresql/*/bin; do PATH="$folder:$PATH"; done
export PGDATA=data PGUSER=postgres

if [ "$OWN" = "$STANDBY" ]; then
  until pg_isready --quiet --host "$PRIMARY"; do sleep 0.2; done
  rm -rf data
  pg_basebackup --host "$PRIMARY" --pgdata data --checkpoint fast --write-recovery-conf --no-sync
  standbys=
else
  if [ ! -e data ]; then
    echo "$PGPASSWORD" | initdb --username postgres --pwfile /dev/stdin --encoding UTF8 --no-locale --no-sync
    {
      echo "host all all all scram-sha-256"
      echo "host replication all $STANDBY/32 scram-sha-256"
    } >data/pg_hba.conf
  fi
  standbys='*'
fi

exec postgres -c listen_addresses="$OWN" -c unix_socket_directories= -c synchronous_standby_names="$standbys"
