# shellcheck shell=bash
# The set-up of .ci/run and .ci/nightly, which source this file in the root of the repository. It installs packages,
# starts a docker engine, and defines the functions for stages and jobs.

begun=$SECONDS
stage_begun=$SECONDS
# Prints the duration of the previous stage, and the name of the next stage.
stage() {
    [ -z "${name:-}" ] || echo "== $name took $((SECONDS - stage_begun)) s"
    name=$1
    stage_begun=$SECONDS
    echo "== $name"
}

sudo=""
[ "$(id -u)" = 0 ] || sudo="sudo"

stage "packages"
need() { command -v "$1" >/dev/null 2>&1; }
packages=()
need etcd || packages+=(etcd-server)
need etcdctl || packages+=(etcd-client)
need redis-server || packages+=(redis-server)
need nats-server || packages+=(nats-server)
need python3 || packages+=(python3)
need curl || packages+=(curl)
need xmllint || packages+=(libxml2-utils)
need unzip || packages+=(unzip)
need zstd || packages+=(zstd)
need node || packages+=(nodejs)
need npm || packages+=(npm)
need mvn || packages+=(maven)
/usr/bin/python3 -m pip --version >/dev/null 2>&1 || packages+=(python3-pip)
[ -x /usr/sbin/ovsdb-server ] || packages+=(openvswitch-common)
[ -e /usr/share/java/zookeeper.jar ] || packages+=(zookeeper)
[ -e /usr/share/java/slf4j-simple.jar ] || packages+=(libslf4j-java)
/usr/bin/python3 -c 'import jsonschema' 2>/dev/null || packages+=(python3-jsonschema)
/usr/bin/python3 -c 'import kazoo' 2>/dev/null || packages+=(python3-kazoo)
compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || packages+=(postgresql)
/usr/bin/python3 -c 'import pytest' 2>/dev/null || packages+=(python3-pytest)
compgen -G '/usr/lib/python3*/test/test_signal.py' >/dev/null || packages+=("lib$(readlink /usr/bin/python3)-testsuite")
[ -x /usr/sbin/mariadbd ] || packages+=(mariadb-server-core mariadb-client-core)
/usr/bin/python3 -c 'import pymysql' 2>/dev/null || packages+=(python3-pymysql)
[ -e /usr/share/zoneinfo/Europe/Berlin ] || packages+=(tzdata)
/usr/bin/python3 -c 'import redis' 2>/dev/null || packages+=(python3-redis)
/usr/bin/python3 -c 'import yaml' 2>/dev/null || packages+=(python3-yaml)
need openssl || packages+=(openssl)
need patroni || packages+=(patroni python3-etcd python3-psycopg2)
[ -x /usr/sbin/pacemakerd ] || packages+=(pacemaker corosync)
[ -x /usr/sbin/keepalived ] || packages+=(keepalived)
need chromium || packages+=(chromium)
need zsh || packages+=(zsh)
need fish || packages+=(fish)
need pgrep || packages+=(procps)
need setpriv || packages+=(util-linux)
need cc || packages+=(gcc libc6-dev)
need make || packages+=(make)
need perl || packages+=(perl)
need ruby || packages+=(ruby)
need iptables || packages+=(iptables)
need ip || packages+=(iproute2)
need sshd || packages+=(openssh-server)
need sudo || packages+=(sudo)
need ssh-agent || packages+=(openssh-client)
need mmdebstrap || packages+=(mmdebstrap)
need javac || packages+=(default-jdk-headless)
need vagrant || packages+=(vagrant)
need ansible-inventory || packages+=(ansible-core)
need dockerd || packages+=(docker.io)
[ -e /usr/lib/cni/bridge ] || packages+=(containernetworking-plugins)
need aarch64-linux-gnu-gcc || packages+=(gcc-aarch64-linux-gnu libc6-dev-arm64-cross)
need qemu-aarch64-static || packages+=(qemu-user-static)
for package in ${further_packages:-}; do
    [ "$(dpkg-query -Wf '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || packages+=("$package")
done
if [ "${#packages[@]}" -gt 0 ]; then
    $sudo apt-get update -qq
    DEBIAN_FRONTEND=noninteractive $sudo apt-get install -y -qq --no-install-recommends "${packages[@]}" >/dev/null
fi

stage "docker engine"
if ! docker info >/dev/null 2>&1; then
    $sudo sh -c 'setsid dockerd >/tmp/splitbrain-ci-dockerd.log 2>&1 </dev/null &'
    for _ in $(seq 300); do
        docker info >/dev/null 2>&1 && break
        sleep 0.2
    done
    docker info >/dev/null || { tail -20 /tmp/splitbrain-ci-dockerd.log; exit 1; }
fi

[ ! -d ../shared/programs ] || export SPLITBRAIN_MIRROR=${SPLITBRAIN_MIRROR:-$PWD/../shared/programs}

# Without user namespaces, the tests of the local environment would be ignored.
unshare --user --map-root-user --net true || { echo "user namespaces are forbidden on this machine"; exit 1; }

logs=$(mktemp -d)
splitbrain=${CARGO_TARGET_DIR:-$PWD/target}/fast-build/splitbrain
tools=$PWD/target/tools
export PATH=$tools-compose/bin:$PATH:$tools/bin
docker compose version >/dev/null 2>&1 || [ -x "$tools-compose/bin/docker-compose" ] ||
    micromamba create --yes --quiet --prefix "$tools-compose" --override-channels -c conda-forge docker-compose=5.5.1
clean_up() {
    rm -rf "$logs"
    for job in $(jobs -p); do kill -- "-$job" 2>/dev/null || true; done
}
trap clean_up EXIT

declare -A pids
# Starts a script in its own session. The arguments are the name of the job, its nice value and the script. Linux
# compares the priorities of sessions before those of processes (sched(7), autogroup), so both are set.
start() {
    : >"$logs/$1"
    setsid nice -n "$2" bash -ec "echo $2 2>/dev/null >/proc/self/autogroup || true; $3" >>"$logs/$1" 2>&1 &
    pids[$1]=$!
}

# Shows the output of a job until the job ends. Returns its exit code.
finish() {
    tail --lines=+1 --follow --pid="${pids[$1]}" "$logs/$1"
    wait "${pids[$1]}"
}

# Waits until the first test of a job has started. Cargo locks its folder until then.
await_tests() {
    until grep -q '^running ' "$logs/$1" || ! kill -0 "${pids[$1]}" 2>/dev/null; do sleep 0.2; done
}

# Starts the job `fetch`, which installs programs with the binary that the script has built. Each argument is one list
# of arguments for `splitbrain fetch`.
start_fetch() {
    local arguments script=
    for arguments in "$@"; do script+="'$splitbrain' fetch $arguments; "; done
    start fetch 0 "$script"
}

# Ends the last stage, and repeats the results and the errors of all jobs.
summarize() {
    stage "summary"
    awk '/^test result:/ { passed += $4; failed += $6; ignored += $8 }
         /^[0-9]+ passed, [0-9]+ failed$/ { passed += $1; failed += $3 }
         END { print passed + 0 " passed, " failed + 0 " failed, " ignored + 0 " ignored" }' "$logs"/*
    grep -hE -A3 '^error|^thread .* panicked' "$logs"/* || true
    grep -hE -A1 '^ *(missed|false alarm|wrong cause|error|unknown) +[0-9]+ ' "$logs"/* || true
    # The verdicts in the output of failed tests.
    grep -hE '^(\?|✗) ' "$logs"/* || true
    echo "== everything took $((SECONDS - begun)) s"
}
