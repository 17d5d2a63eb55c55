"""Uses redis-py's client for Redis Cluster. Then stores rising numbers, and prints each that was stored.

Arguments: the ports of the nodes. Ends when nobody reads any more.
"""

import itertools
import sys
import time

import redis
from redis.cluster import ClusterNode, RedisCluster

nodes = [("127.0.0.1", int(port)) for port in sys.argv[1:]]
for protocol in 2, 3:
    store = RedisCluster(startup_nodes=[ClusterNode(*node) for node in nodes], protocol=protocol)
    assert store.flushall()
    assert store.pipeline().set("a", 1).incr("b").get("a").execute() == [True, 1, b"1"]
    assert store.register_script("return redis.call('incr', KEYS[1])")(keys=["a"]) == 2
    assert sorted(store.scan_iter()) == [b"a", b"b"]
    assert store.cluster_keyslot("x{a}") == store.keyslot("a")
    assert len(store.cluster_nodes()) == len(store.cluster_shards()[0].popitem()[1]) == 3

for number in itertools.count(1):
    try:
        store.set("number", number)
        print(number, flush=True)
    except (redis.RedisError, redis.exceptions.RedisClusterException):
        time.sleep(0.01)
    except BrokenPipeError:
        sys.exit()
