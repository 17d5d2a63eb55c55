"""Helpers for your tests: local clusters, and checks of a class."""

from ._cluster import Cluster
from ._deploys import check_deploy
from ._determinism import check_determinism
from ._local_nodes import Nodes

__all__ = ["Cluster", "Nodes", "check_deploy", "check_determinism"]
