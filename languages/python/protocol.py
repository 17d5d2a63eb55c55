"""What server and client share: gRPC, the messages of raft.proto, and how addresses are written."""

import logging
import os
import sys
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
sys.path.append(str(FOLDER.parent))  # There is raft.proto.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # What matters, we print ourselves.
try:
    import grpc
    import grpc_tools.protoc  # noqa: F401  From here on, Python can import what a .proto defines.
    import raft_pb2 as messages
    import raft_pb2_grpc as services
except ImportError as error:
    sys.exit(f"{error}. Please run: pip install -r {FOLDER / 'requirements.txt'}")

__all__ = ["OPTIONS", "address", "grpc", "messages", "say", "services"]
say = logging.getLogger("raft").info
OPTIONS = [
    ("grpc.max_receive_message_length", 64 << 20),
    ("grpc.enable_http_proxy", 0),  # Otherwise $https_proxy gets even the calls to 127.0.0.1.
    ("grpc.so_reuseport", 0),  # Otherwise two servers could share a port.
    ("grpc.use_local_subchannel_pool", 1),  # Otherwise a new client fails as an old one just did.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 100),  # Otherwise it can be two minutes.
    ("grpc.min_reconnect_backoff_ms", 1000),  # In spite of its name: how long one try may take.
]


def address(text: str) -> str:
    """HOST:PORT in lower case, from that or from a PORT alone."""
    host, _, port = text.lower().rpartition(":")
    if not (port.isascii() and port.isdigit() and 0 < int(port) < 65536):
        raise ValueError(f"'{text}' is neither PORT nor HOST:PORT")
    return f"{host or '127.0.0.1'}:{int(port)}"
