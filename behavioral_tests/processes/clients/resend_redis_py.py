"""Calls incr() once through redis-py on a server that closes the connection instead of replying.

Arguments: `defaults` or `advised` (without retries, as docs/clients.md advises), and a port.
"""

import sys

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

way, port = sys.argv[1], int(sys.argv[2])
options = {"retry": Retry(NoBackoff(), 0)} if way == "advised" else {}
try:
    redis.Redis(port=port, **options).incr("x")
except redis.ConnectionError:
    sys.exit(0)
sys.exit("no error")
