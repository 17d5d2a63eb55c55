"""A plain connection to a server of the Redis protocol, for the scripts beside this file."""

import socket

Reply = bytes | None | list["Reply"]


def encode(*words: object) -> bytes:
    return (
        f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in map(str, words))
    ).encode()


class Connection:
    def __init__(self, port: int, host: str = "127.0.0.1") -> None:
        self.stream = socket.create_connection((host, port))
        self.stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = self.stream.makefile("rb")

    def reply(self) -> Reply:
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
