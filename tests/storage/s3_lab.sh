#!/bin/sh
# A real S3 server for tests: Ceph's radosgw on the cluster of ceph_lab.sh, on loopback only.
#
#   s3_lab.sh start DIR    makes both, and writes DIR/endpoint and DIR/s3.env for the user `lab`
#   s3_lab.sh kill DIR     kills the server, and keeps its data
#   s3_lab.sh serve DIR    starts it again
#   s3_lab.sh stop DIR     ends all processes; DIR stays
#
# The same port of 127.0.83.4 has TLS, with the self-signed certificate DIR/tls.pem.
set -eu
if [ $# != 2 ]; then
    sed -n '2,7s/^# \{0,1\}//p' "$0" >&2
    exit 2
fi
dir=$(realpath -m "$2")
conf=$dir/ceph.conf
ceph_lab=$(dirname "$0")/ceph_lab.sh

free_port() {
    python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])'
}

kill_server() {
    pid=$(cat "$dir/rgw.pid" 2>/dev/null) || return 0
    while grep -qszF "$conf" "/proc/$pid/cmdline"; do
        kill -KILL "$pid" 2>/dev/null || true
        sleep 0.05
    done
}

serve() {
    endpoint=$(cat "$dir/endpoint")
    tls="ssl_endpoint=127.0.83.4:${endpoint#*:} ssl_certificate=$dir/tls.pem ssl_private_key=$dir/tls.key"
    setsid radosgw -c "$conf" -f --rgw-frontends "beast endpoint=$endpoint $tls" </dev/null >>"$dir/rgw.out" 2>&1 &
    echo $! >"$dir/rgw.pid"
    curl -s -o /dev/null --noproxy '*' --retry 240 --retry-delay 1 --retry-connrefused --max-time 60 "http://$endpoint"
}

case $1 in
start)
    "$ceph_lab" start "$dir" "$(free_port)"
    cat >>"$conf" <<END
[client]
rgw data = $dir
rgw thread pool size = 16
# With the cache, radosgw-admin would wait for a server that was killed.
rgw cache enabled = false
END
    timeout 120 ceph -c "$conf" config set global osd_pool_default_pg_num 1
    secret=$(cat /proc/sys/kernel/random/uuid)
    timeout 240 radosgw-admin -c "$conf" user create --uid lab --display-name lab --access-key lab --secret "$secret" >/dev/null
    printf 'AWS_ACCESS_KEY_ID=lab\nAWS_SECRET_ACCESS_KEY=%s\n' "$secret" >"$dir/s3.env"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=lab \
        -addext subjectAltName=IP:127.0.83.4 -keyout "$dir/tls.key" -out "$dir/tls.pem"
    # No client uses this address as its source, so the port stays free while the server is down.
    echo "127.0.83.3:$(free_port)" >"$dir/endpoint"
    serve
    ;;
kill) kill_server ;;
serve) serve ;;
stop)
    kill_server
    "$ceph_lab" stop "$dir"
    ;;
*) exit 2 ;;
esac
