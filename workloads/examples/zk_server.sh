#!/bin/sh
# Starts one server of a ZooKeeper ensemble. The plan zk_election.toml runs this script on each server host.
# After a kill, the script starts again in the same directory.
# The server needs the Debian packages zookeeper and default-jre-headless.
set -e
tick=500
{
    echo "tickTime=$tick"
    echo "initLimit=20"
    echo "syncLimit=5"
    echo "dataDir=$PWD/data"
    echo "clientPort=2181"
    echo "clientPortAddress=$SPLITBRAIN_IP"
    echo "admin.enableServer=false"
    # SPLITBRAIN_SERVERS has the form s1=10.0.0.1,s2=10.0.0.2. The id of server s1 is 1.
    echo "$SPLITBRAIN_SERVERS" | tr ',' '\n' | sed 's/^s\([0-9]*\)=\(.*\)/server.\1=\2:2888:3888/'
} >zoo.cfg
mkdir -p data
echo "${SPLITBRAIN_HOST#s}" >data/myid
# The manifest of this jar lists all other jars that the server needs.
exec java -Xmx64m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp /usr/share/java/zookeeper.jar \
    org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg
