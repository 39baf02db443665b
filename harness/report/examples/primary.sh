#!/bin/sh
# `primary.sh` runs Redis and a Sentinel. `primary.sh VALUE` is a client that adds a value to a set.
LIMITS="--min-replicas-to-write 1 --min-replicas-max-lag 2"

add() {
    # The write counts only when both replicas have it too, because each of them can be promoted.
    printf 'SADD rows %s\nWAIT 2 100\n' "$1" | redis-cli | tr '\n' ' ' | tee /dev/stderr | grep -q '^1 2 $'
}

serve() {
    [ -f sentinel.conf ] || printf 'sentinel %s\n' "monitor main $FIRST 6379 2" \
        "down-after-milliseconds main 4000" "failover-timeout main 6000" >sentinel.conf
    if [ ! -f redis.conf ]; then
        printf 'appendonly yes\nappendfsync always\nrepl-diskless-sync-delay 0\n' >redis.conf
        [ "$SPLITBRAIN_IP" = "$FIRST" ] || echo "replicaof $FIRST 6379" >>redis.conf
    fi
    redis-server sentinel.conf --sentinel --protected-mode no &
    # shellcheck disable=SC2086
    redis-server redis.conf --protected-mode no $LIMITS &
    wait
}

main() {
    if [ $# = 0 ]; then serve; else add "$1"; fi
}

main "$@"
