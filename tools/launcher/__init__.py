"""Starts, asks and stops the servers of the Python tests and benchmarks.

It needs no installation. A script appends the directory `tools` to `sys.path`, and imports it.
"""

from .clusters import Cluster, Proxy, RaftCluster
from .connection import Connection, encode
from .launcher import Launcher, redis_command
from .ports import ETCD_PORT, PEER_OFFSET, PORT, SENTINEL_OFFSET, SENTINEL_PORT, claim_port
from .processes import Process, Server, executable, forget_settings, output, release_build
from .waiting import holds_within, until

__all__ = [
    "ETCD_PORT",
    "PEER_OFFSET",
    "PORT",
    "SENTINEL_OFFSET",
    "SENTINEL_PORT",
    "Cluster",
    "Connection",
    "Launcher",
    "Process",
    "Proxy",
    "RaftCluster",
    "Server",
    "claim_port",
    "encode",
    "executable",
    "forget_settings",
    "holds_within",
    "output",
    "redis_command",
    "release_build",
    "until",
]
