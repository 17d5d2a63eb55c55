"""rq_tasks.py produce|work ADDRESSES [ARGUMENT...]: an application with RQ. Several addresses are those of Sentinels."""

import os
import sys
import time

from pacing import produce
from redis import Redis, RedisError, Sentinel
from rq import Queue, Worker


def job(name: str) -> None:
    time.sleep(int(sys.argv[3]) / 1000)
    os.write(1, f"{name}\n".encode())


def connect(timeout: float | None) -> Redis:
    nodes = [(host, int(port)) for host, port in (it.split(":") for it in sys.argv[2].split(","))]
    if len(nodes) == 1:
        return Redis(*nodes[0])
    quick = {"socket_timeout": 0.5, "socket_connect_timeout": 0.5, "retry": None}
    sentinel = Sentinel(nodes, sentinel_kwargs=quick)
    return sentinel.master_for("mymaster", socket_timeout=timeout, socket_connect_timeout=0.5)


if __name__ == "__main__" and sys.argv[1] == "produce":
    queue = Queue("jobs", connection=connect(3))
    produce(lambda name: queue.enqueue("rq_tasks.job", name), (RedisError,), *sys.argv[3:])
elif __name__ == "__main__":
    # The worker sets its timeout itself, to more than that of its blocking pop.
    Worker(["jobs"], connection=connect(None)).work(logging_level="CRITICAL")
