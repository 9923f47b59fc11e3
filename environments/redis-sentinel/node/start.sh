# Start Redis and its Sentinel. Both rewrite their files after a failover, so a restart keeps those.
set -eu

sentinel_id() { printf '%040d' "${1##*.}"; }

if [ ! -e sentinel.conf ]; then
  {
    echo "bind $OWN"
    echo "protected-mode no"
    echo "replica-announce-ip $OWN"
    echo "repl-diskless-sync-delay 0"
    [ "$OWN" = "$FIRST_PRIMARY" ] || echo "replicaof $FIRST_PRIMARY 6379"
  } >redis.conf
  {
    echo "bind $OWN"
    echo "sentinel announce-ip $OWN"
    echo "sentinel myid $(sentinel_id "$OWN")"
    echo "sentinel monitor lab $FIRST_PRIMARY 6379 2"
    echo "sentinel down-after-milliseconds lab 2000"
    echo "sentinel failover-timeout lab 4000"
    # Listing the others spares the tests a wait for their discovery.
    for node in $NODES; do
      [ "$node" = "$FIRST_PRIMARY" ] || echo "sentinel known-replica lab $node 6379"
      [ "$node" = "$OWN" ] || echo "sentinel known-sentinel lab $node 26379 $(sentinel_id "$node")"
    done
  } >sentinel.conf
fi

redis-server sentinel.conf --sentinel &
exec redis-server redis.conf
