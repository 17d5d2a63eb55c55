"""Helpers for your tests: a cluster of the Redis-compatible server, and a check of determinism."""

from ._cluster import Cluster
from ._determinism import check_determinism

__all__ = ["Cluster", "check_determinism"]
