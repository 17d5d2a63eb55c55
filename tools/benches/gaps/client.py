"""client.py CLIENT WAY ADDRESS...: see client_gaps.py."""

import itertools
import sys
import time
from importlib.metadata import version

import glide_sync as glide
import redis

client, way, *addresses = sys.argv[1:]
nodes = [(host, int(port)) for host, port in (address.split(":") for address in addresses)]


def connect():
    match client, way:
        case "redis-py", "address":
            return redis.Redis(*nodes[0])
        case "redis-py", "Sentinel":
            return redis.Sentinel(nodes).master_for("mymaster")
        case "redis-py", "Cluster":
            return redis.RedisCluster(
                startup_nodes=[redis.cluster.ClusterNode(*node) for node in nodes]
            )
        case "GLIDE", "address":
            return glide.GlideClient.create(
                glide.GlideClientConfiguration([glide.NodeAddress(*nodes[0])])
            )
        case "GLIDE", "Cluster":
            seeds = [glide.NodeAddress(*node) for node in nodes]
            return glide.GlideClusterClient.create(glide.GlideClusterClientConfiguration(seeds))


glide.Logger.init(glide.LogLevel.OFF)  # it would write between our lines
print(version("redis" if client == "redis-py" else "valkey-glide-sync"), flush=True)
store = connect()
for number in itertools.count():
    try:
        store.set(client + way, str(number))
        print("ok" if store.get(client + way) == b"%d" % number else "wrong", flush=True)
    except Exception as error:  # noqa: BLE001, since every failure counts
        print(repr(error), flush=True)
    time.sleep(0.02)
