//! The parts of a node, each alone. They are tested here and not in `src`, so that `languages/test`
//! need not build the package, and most of what it depends on, once more.

mod machine;

use grpc::conformance::address;
use grpc::digests::Digests;
use messages::NodeId;

#[tokio::test]
async fn only_a_majority_with_another_digest_counts() {
    let digests = Digests::default();
    digests.note(999, 1);
    digests.note(2_000, 7);
    assert_eq!(digests.news(5).await, (vec![(2_000, 7)], None));
    for (node, digest, differs) in [(2, 8, None), (3, 9, None), (4, 8, None), (5, 8, Some(2_000))] {
        digests.hear(NodeId(node), 2_000, digest);
        assert_eq!(digests.news(5).await, (vec![], differs), "after node {node}");
    }
}

#[test]
fn a_port_alone_is_on_this_machine() {
    assert_eq!(address("5001"), Ok("127.0.0.1:5001".to_owned()));
    assert_eq!(address("LocalHost:5001"), Ok("localhost:5001".to_owned()));
    assert_eq!(address("[::1]:5001"), Ok("[::1]:5001".to_owned()));
    for text in ["", ":5001", "host", "host:", "host:0", "host:65536", "host:+1", "a/b:1", "a@b:1"]
    {
        assert!(address(text).is_err(), "{text}");
    }
}
