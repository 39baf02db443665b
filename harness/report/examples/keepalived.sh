#!/bin/sh
# Runs keepalived for one virtual address. A Redis server plays the gateway.
TRACKING="track_script {
    gateway
  }"

main() {
    cat >keepalived.conf <<END
  vrrp_script gateway {
    script "/usr/bin/redis-cli -h $GATEWAY ping"
    interval 1
    timeout 1
    fall 1
  }
  vrrp_instance web {
    interface eth0
    virtual_router_id 51
    advert_int 1
    virtual_ipaddress {
      10.99.0.100
    }
    $TRACKING
  }
END
    exec /usr/sbin/keepalived --dont-fork --log-console --vrrp \
        --use-file keepalived.conf --pid main.pid --vrrp_pid vrrp.pid
}

main "$@"
