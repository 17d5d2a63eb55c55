command -v javac >/dev/null || debian openjdk-17-jdk-headless
debian g++ python3-venv junit4 libgrpc-java libguava-java libnetty-java libopencensus-java libperfmark-java \
    libprotobuf-java libprotobuf-dev protobuf-compiler protobuf-compiler-grpc-java-plugin
features=(--features "raft/grpc,raft/libzmq,unit_tests/libzmq")

step "interoperation with libzmq"
nextest --workspace "${features[@]}" --test processes --test transport -E 'test(libzmq::)'

step "nodes in several languages"
echo "Installing into target/languages/venv from PyPI: what languages/python/pinned.txt lists"
languages/test "${features[@]}"
