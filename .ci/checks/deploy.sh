released=$(released_program)
build

step "the packages, the image and the chart, as the manual uses them"
debian debhelper lintian debootstrap systemd-container buildah podman runc busybox-static iproute2 procps \
    prometheus jq openssl redis-server ca-certificates socat tzdata
conda deploy/tools kubernetes-helm=4.2.0 kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd seaweedfs=4.18 \
    rclone=1.73.3 docker-compose=5.5.1
lint_python deploy/tests
PATH=$PATH:$PWD/target/deploy/tools/bin as_root env "RELEASED_RAFT=$released" "RELEASED_COMMIT=$(newest_release)" \
    deploy/test target/debug/raft
