"""client.py CLIENT WAY ADDRESS...: see programs.py."""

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
            quick = {"socket_timeout": 0.5, "socket_connect_timeout": 0.5, "retry": None}
            sentinel = redis.Sentinel(nodes, sentinel_kwargs=quick)
            return sentinel.master_for("mymaster", socket_timeout=3, socket_connect_timeout=0.5)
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
while True:
    try:
        print(store.incr(client), flush=True)
    except Exception as error:  # noqa: BLE001, since every failure counts
        print(repr(error), flush=True)
    time.sleep(0.02)
