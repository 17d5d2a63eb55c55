#!/usr/bin/env python3
"""Starts a node, and connects the rules to the network: python raft_server.py ID PORT PEER..."""

import argparse
import asyncio
import logging
import os
import signal
import sys
from functools import partial
from pathlib import Path
from typing import Any

from log import Disk, Stop
from machine import NAME
from protocol import OPTIONS, address, grpc, messages, say, services
from rules import Node, Role


class Network:
    def __init__(self, node: Node) -> None:
        self.node = node
        hello = messages.Hello(node=node.address, members=node.members, machine=NAME)
        self.hello = messages.PeerMessage(hello=hello)
        self.problems: dict[str, str] = {}

    async def call(self, member: str) -> None:
        """Keeps up the stream to a member whose address comes after this one's."""
        stub = services.PeerStub(grpc.aio.insecure_channel(member, OPTIONS))
        while True:
            stream = stub.Connect()
            try:
                await stream.write(self.hello)
                if (answer := await stream.read()) is not grpc.aio.EOF:
                    if problem := self.misfit(answer.hello, [member]):
                        self.report(member, problem)
                        stream.cancel()
                    else:
                        await self.use(stream, member)
            except grpc.aio.AioRpcError as error:
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    self.report(member, error.details())
            except asyncio.CancelledError:
                self.report(member, "it has cancelled the stream")
            await asyncio.sleep(0.1)

    async def Connect(self, _: Any, stream: Any) -> None:
        """Is called by a member whose address comes before this one's."""
        first = await stream.read()
        hello = messages.Hello() if first is grpc.aio.EOF else first.hello
        problem = self.misfit(hello, self.node.others)
        if not problem and hello.node > self.node.address:
            problem = f"wrong caller: {self.node.address} calls {hello.node}"
        if problem:
            self.report(hello.node, problem)
            await stream.abort(grpc.StatusCode.FAILED_PRECONDITION, problem)
        await stream.write(self.hello)
        await self.use(stream, hello.node)

    def misfit(self, hello: messages.Hello, expected: list[str]) -> str:
        """What is wrong with a first message, if anything. If that is no Hello, `hello` is empty."""
        if not hello.node:
            return "a stream begins with a Hello that names its sender"
        if hello.node not in self.node.others:
            return f"not a member: {hello.node}"
        if hello.members != self.node.members:
            return f"members differ: {list(hello.members)} and {self.node.members}"
        if hello.machine != NAME:
            return f"another machine: {hello.machine} and {NAME}"
        return "" if hello.node in expected else f"it says that it is {hello.node}"

    def report(self, member: str, problem: str) -> None:
        if self.problems.get(member) != problem:  # Once, not at each attempt.
            say(f"no stream with {member}: {problem}")
        self.problems[member] = problem

    async def use(self, stream: Any, member: str) -> None:
        """Passes messages on, in both directions, until the stream breaks."""
        queue = self.node.streams[member] = asyncio.Queue(100)
        writer = asyncio.create_task(write(stream, queue))
        say(f"{member} is connected")
        if member == self.node.leader:  # What was heard on an older stream counts no more.
            self.node.heard_leader = 0.0
        try:
            while (message := await stream.read()) is not grpc.aio.EOF:
                self.node.events.put_nowait(partial(self.node.receive, member, message))
        finally:
            writer.cancel()
            if self.node.streams.get(member) is queue:  # Otherwise there is a newer stream.
                del self.node.streams[member]
                say(f"{member} is gone")

    async def ask(self, role: Role, request: Any, context: Any) -> messages.Replies:
        answer = asyncio.get_running_loop().create_future()
        self.node.events.put_nowait(partial(role.ask, request, answer))
        result = await answer
        if isinstance(result, tuple):
            await context.abort(*result)
        return result

    async def Execute(self, request: Any, context: Any) -> messages.Replies:
        return await self.ask(self.node.role, request, context)

    Query = Execute

    async def Pipeline(self, requests: Any, context: Any) -> Any:
        # The role stays the same: after a lost leadership, later commands must not be executed.
        role, answers = self.node.role, asyncio.Queue[Any](1000)

        async def read() -> None:
            async for request in requests:
                await answers.put(asyncio.create_task(self.ask(role, request, context)))
            await answers.put(None)

        reader = asyncio.create_task(read())
        try:
            while answer := await answers.get():
                yield await answer
        finally:
            reader.cancel()

    async def Status(self, _: messages.StatusRequest, context: Any) -> messages.StatusReply:
        node, hello = self.node, self.hello.hello
        status = messages.StatusReply(node=hello.node, members=hello.members, machine=NAME)
        status.role, status.term, status.leader = node.role.name, node.term, node.leader
        status.last, status.commit, status.applied = node.log.last.index, node.commit, node.applied
        status.digest, status.program = node.machine.digest, f"Python {sys.version.split()[0]}"
        return status


async def write(stream: Any, queue: asyncio.Queue[messages.PeerMessage]) -> None:
    while True:
        await stream.write(await queue.get())


async def tick(node: Node) -> None:
    while True:  # That time passes is an event, too.
        node.events.put_nowait(lambda: None)
        await asyncio.sleep(0.02)


async def serve(address: str, members: list[str], folder: Path) -> None:
    try:
        server = grpc.aio.server(options=OPTIONS)
        try:
            server.add_insecure_port(address)
        except RuntimeError:
            raise Stop(f"cannot listen at {address}. Perhaps the port is taken.") from None
        node = Node(address, members, Disk(folder, address, members))
        network = Network(node)
        services.add_PeerServicer_to_server(network, server)
        services.add_ClientsServicer_to_server(network, server)
        await server.start()
        say(f"starts in term {node.term} with {node.log.last.index} entries")
        calls = [network.call(member) for member in node.others if address < member]
        await asyncio.gather(node.take_turns(), node.save(), tick(node), *calls)
    except BaseException as error:  # noqa: BLE001  The node ends, whatever it is.
        say(f"ends: {error}", exc_info=not isinstance(error, (Stop, OSError)))
        os._exit(1)


def main() -> None:
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: os._exit(0))  # What was promised is on disk.
    parser = argparse.ArgumentParser(description="A node of a Raft cluster.")
    parser.add_argument("id", metavar="ID", help="a label for people")
    parser.add_argument("port", metavar="PORT", type=address, help="where to listen: [HOST:]PORT")
    parser.add_argument("peers", metavar="PEER", type=address, nargs="+", help="the other members")
    parser.add_argument("--data", metavar="DIR", type=Path, help="default: raft-data/PORT")
    options = parser.parse_args()
    members = sorted([options.port, *options.peers])
    if len(set(members)) < len(members):
        parser.error(f"a member is named twice: {' '.join(members)}")
    folder = options.data or Path("raft-data", options.port.rpartition(":")[2])
    form = f"%(asctime)s {options.id}: %(message)s"
    logging.basicConfig(format=form, datefmt="%H:%M:%S", level=logging.INFO, stream=sys.stdout)
    asyncio.run(serve(options.port, members, folder))


if __name__ == "__main__":
    main()
