"""Helpers for your tests: a cluster of the Redis-compatible server, and checks of a class."""

from ._cluster import Cluster
from ._deploys import check_deploy
from ._determinism import check_determinism

__all__ = ["Cluster", "check_deploy", "check_determinism"]
