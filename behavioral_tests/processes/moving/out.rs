//! The way back to Redis: files that it loads, and a Redis as the replica of a node.

mod files;
mod load;
mod replicas;

/// The same with other versions, and with Valkey.
mod newer {
    use super::super::redis::NEWER;
    use super::{files, replicas};

    /// Returns the name by which `--target` knows a server of [`NEWER`].
    fn target(server: &str) -> &str {
        match server {
            "redis" => "redis-8.8",
            "valkey" => "valkey-9.1",
            _ => server,
        }
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn each_server_loads_its_own_format_and_later_ones_load_the_usual() {
        for server in NEWER {
            files::goes_out_equal(server, target(server));
            if server != "redis-6.2" {
                files::goes_out_equal(server, "redis-7.0");
            }
        }
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn each_server_stays_equal_as_a_replica() {
        for (server, seed) in NEWER.into_iter().zip(2..) {
            replicas::stays_equal(server, target(server), seed);
        }
    }
}
