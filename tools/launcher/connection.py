"""A plain connection to a server of the Redis protocol."""

import socket

from .ports import LOCALHOST

Reply = bytes | None | list["Reply"]


def encode(*words: object) -> bytes:
    parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in parts)


class Connection:
    def __init__(self, port: int, host: str = LOCALHOST, timeout: float | None = None) -> None:
        self.stream = socket.create_connection((host, port), timeout)
        self.stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = self.stream.makefile("rb")

    def close(self) -> None:
        self.replies.close()
        self.stream.close()

    def reply(self) -> Reply:
        """Reads a reply. An error raises `ConnectionError`."""
        line = self.replies.readline()
        if line[:1] not in (b"+", b":", b"$", b"*"):
            raise ConnectionError(f"unexpected reply: {line!r}")
        if line[:1] in b"+:":
            return line[1:-2]
        if (length := int(line[1:])) < 0:
            return None
        return (
            [self.reply() for _ in range(length)]
            if line[:1] == b"*"
            else self.replies.read(length + 2)[:-2]
        )

    def raw_reply(self) -> list[bytes]:
        """Reads a reply as it came, even an error: the header of each array, and each value."""
        line = self.replies.readline()
        if not line:
            raise ConnectionError("the server has closed the connection")
        length = int(line[1:]) if line[:1] in b"$*" else -1
        if line[:1] == b"$" and length >= 0:
            return [line + self.replies.read(length + 2)]
        return [line, *(part for _ in range(length) for part in self.raw_reply())]

    def call(self, *words: object) -> Reply:
        self.stream.sendall(encode(*words))
        return self.reply()

    def raw_call(self, *words: object) -> bytes:
        self.stream.sendall(encode(*words))
        return b"".join(self.raw_reply())

    def write(self, lines: list[str]) -> None:
        self.stream.sendall("".join(line + "\r\n" for line in lines).encode())

    def send(self, lines: list[str]) -> list[Reply]:
        self.write(lines)
        return [self.reply() for _ in lines]

    def text(self, line: str) -> str:
        reply = self.send([line])[0]
        assert isinstance(reply, bytes), reply
        return reply.decode()

    def info(self, field: str) -> str:
        return self.text("INFO").split(f"\n{field}:")[1].split()[0]
