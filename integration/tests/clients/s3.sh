# serve_s3 PORT: starts SeaweedFS beside the client, with its files in `store` and its keys in `keys`.
#
# Its parts talk through Unix sockets in /tmp that are named after their ports. So each test needs its own five ports from PORT on,
# although it has its own network: otherwise a server reads from the volumes of another test.
serve_s3() {
    printf '%s\n' AWS_ACCESS_KEY_ID=operator7 AWS_SECRET_ACCESS_KEY=swordfish >keys
    nsenter --net="/run/netns/$LAB-client" env $(<keys) ./weed mini -dir="$(realpath store)" -ip=127.0.0.1 -ip.bind=0.0.0.0 -admin.ui=false -webdav=false \
        -s3.port="$1" -master.port=$(($1 + 1)) -volume.port=$(($1 + 2)) -filer.port=$(($1 + 3)) -admin.port=$(($1 + 4)) &>weed.log &
    s3_server=$! s3_port=$1
}

stop_s3() {
    local port
    kill -KILL $s3_server
    # The port of each part's gRPC is 10,000 higher.
    for port in $(seq $s3_port $((s3_port + 4))); do rm -f /tmp/seaweedfs-*-{$port,$((port + 10000))}.sock; done
}
