"""tasks.py produce|work ADDRESSES [ARGUMENT...]: an application with Celery. Several addresses are those of Sentinels."""

import os
import sys
import time

from celery import Celery, signals
from kombu.exceptions import OperationalError
from pacing import produce
from redis import RedisError

SENTINEL = {
    "master_name": "mymaster",
    "socket_timeout": 3,
    "socket_connect_timeout": 0.5,
    "sentinel_kwargs": {"socket_timeout": 0.5, "socket_connect_timeout": 0.5, "retry": None},
}

addresses = sys.argv[2].split(",")
scheme = "sentinel" if len(addresses) > 1 else "redis"
app = Celery(broker=";".join(f"{scheme}://{address}" for address in addresses))
app.conf.update(
    task_acks_late=True,
    task_reject_on_worker_lost=True,
    broker_connection_max_retries=None,
    broker_transport_options={"visibility_timeout": 5} | (SENTINEL if len(addresses) > 1 else {}),
)


@app.task(name="job")
def job(name: str) -> None:
    time.sleep(int(sys.argv[3]) / 1000)
    os.write(1, f"{name}\n".encode())


if sys.argv[1] == "produce":
    # Celery passes some errors on, such as NOREPLICAS, and Kombu fails on a lost connection.
    produce(job.delay, (OperationalError, RedisError, AttributeError), *sys.argv[3:])
else:
    signals.worker_ready.connect(lambda **_: os.write(1, b"ready\n"), weak=False)
    app.worker_main(["--quiet", "worker", "--pool=solo", "--without-mingle", "--without-gossip"])
