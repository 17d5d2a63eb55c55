//! Generates the types and services of `raft.proto`, without `protoc`. That file is linked into this
//! directory, since a crate has only the files of its own.

#[cfg(feature = "grpc")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=raft.proto");
    let files = protox::compile(["raft.proto"], ["."])?;
    tonic_prost_build::configure().bytes(".").compile_fds(files)?;
    Ok(())
}

#[cfg(not(feature = "grpc"))]
fn main() {}
