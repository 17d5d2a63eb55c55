step "nodes in several languages"
command -v javac >/dev/null || debian openjdk-17-jdk-headless
debian g++ python3-venv junit4 libgrpc-java libguava-java libnetty-java libopencensus-java libperfmark-java \
    libprotobuf-java libprotobuf-dev protobuf-compiler protobuf-compiler-grpc-java-plugin
echo "Installing into target/languages/venv from PyPI: what languages/python/pinned.txt lists"
languages/test --features raft/grpc,raft/libzmq,unit_tests/libzmq # reuses the build of `features`
