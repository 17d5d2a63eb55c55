"""tasks.py produce|work ADDRESSES [ARGUMENT...]: an application with Celery. Several addresses are those of Sentinels."""

import itertools
import os
import sys
import time

from celery import Celery, signals
from kombu.exceptions import OperationalError
from redis import RedisError

addresses = sys.argv[2].split(",")
scheme = "sentinel" if len(addresses) > 1 else "redis"
app = Celery(broker=";".join(f"{scheme}://{address}" for address in addresses))
app.conf.update(
    task_acks_late=True,
    task_reject_on_worker_lost=True,
    broker_connection_max_retries=None,
    broker_transport_options={"master_name": "mymaster", "visibility_timeout": 5},
)


@app.task(name="job")
def job(name: str) -> None:
    time.sleep(int(sys.argv[3]) / 1000)
    os.write(1, f"{name}\n".encode())


def produce(name: str, count: int, rate: int) -> None:
    due, numbers = time.monotonic(), itertools.count()
    while count:
        due = max(due + 1 / rate, time.monotonic() - 0.1)
        time.sleep(max(due - time.monotonic(), 0))
        try:
            job.delay(own := f"{name}.{next(numbers)}")
        except (OperationalError, RedisError):  # Celery passes some on, such as NOREPLICAS
            continue
        print(own, flush=True)
        count -= 1


if sys.argv[1] == "produce":
    produce(sys.argv[3], int(sys.argv[4]), int(sys.argv[5]))
else:
    signals.worker_ready.connect(lambda **_: os.write(1, b"ready\n"), weak=False)
    app.worker_main(["--quiet", "worker", "--pool=solo", "--without-mingle", "--without-gossip"])
