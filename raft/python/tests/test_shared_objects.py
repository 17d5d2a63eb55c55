"""How two releases compare states with shared objects, and dicts whose keys have fields."""

import dataclasses
from collections.abc import Callable
from typing import Any

import pytest
from harness import TIMEOUT, Site, leader_first, status, until

import raft_library as raft
from raft_library.testing import check_deploy

Make = Callable[[], dict[str, Any]]


def record(name: str, *fields: Any, frozen: bool = False) -> Any:
    cls = dataclasses.make_dataclass(name, fields, frozen=frozen, eq=frozen, repr=False)
    cls.__module__ = __name__
    return raft.register(cls)


def release(version: int, make: Make, **further: object) -> Any:
    """Return a class whose command sets these attributes, and returns the one named `reply`."""
    attributes = make() | further
    reply = attributes.pop("reply", None)

    def fill(self: Any) -> Any:
        # The set prevents the snapshot at the stop, so the next release replays the command.
        vars(self).update(attributes, unsupported={1})
        return reply

    return type("Shared", (raft.Replicated,), {"fill": raft.command(fill)}, version=version)


def check(site: Site, old: Make, same: list[Make], other: list[Make], version: int = 2) -> None:
    first = site.start(release(1, old, fee=1))
    with pytest.raises(raft.Error, match="snapshot has failed"), first as node:
        node.call.fill()
    # Another reply is reported only along with another state.
    fee, verdicts = 1, ["cannot be written as a snapshot", "another state"]
    if "reply" in old():
        fee, verdicts = 2, ["another state", "another reply"]
    for verdict, makes in zip(verdicts, [same, other], strict=True):
        for make in makes:
            with pytest.raises(AssertionError, match=verdict):
                check_deploy(release(version, make, fee=fee), site.options(0)["data"])


def below(depth: int, value: object) -> object:
    box = record("Box", "content")
    for _ in range(depth):
        value = box(value)
    return value


@pytest.mark.parametrize("depth", [0, 5])
@pytest.mark.parametrize("kind", ["record", "long list"])
def test_the_target_of_a_reference_is_compared(site: Site, kind: str, depth: int) -> None:
    def auction(winner: int, last: int) -> Make:
        def make() -> dict[str, Any]:
            bid = record("Bid", "name") if kind == "record" else lambda name: [name] * 1000
            bids = [bid("ada"), bid("bob")]
            return {"bids": below(depth, [*bids, bids[last]]), "winner": below(depth, bids[winner])}

        return make

    check(site, auction(0, 0), [auction(0, 0)], [auction(1, 0), auction(0, 1)])


@pytest.mark.parametrize("depth", [0, 2, 5])
@pytest.mark.parametrize("version", [1, 2])
def test_the_order_of_fields_that_share_an_object_is_no_difference(
    site: Site, depth: int, version: int
) -> None:
    def tickets(step: int) -> Make:
        def make() -> dict[str, Any]:
            user, team = record("User", "name", "team"), record("Team", *["lead", "tags"][::step])
            ticket = record("Issue", *["author", "owner", "labels", "groups"][::step])
            labels = ["urgent"]
            users = [user("ada", team(lead=None, tags=labels)), user("bob", None)]
            users[0].team.lead = users[0]
            groups = [labels]
            one = ticket(author=users[0], owner=users[0], labels=labels, groups=[groups] * 2)
            return dict([("ticket", below(depth, one)), ("users", users)][::step])

        return make

    check(site, tickets(1), [tickets(-1)], [], version)


def chain(first: int) -> Any:
    """Return a class whose command stores a long chain, with cycles and many routes to its start."""
    link = record("Link", "left", "right", "value")

    def fill(self: Any) -> None:
        self.links = [link(left=None, right=None, value=first)]
        for _ in range(5000):
            self.links.append(link(left=self.links[-1], right=self.links[-1], value=1))
        self.links[0].left = self.links[0]

    return type("Chain", (raft.Replicated,), {"fill": raft.command(fill)})


@pytest.mark.parametrize("first", [1, 2])
def test_long_chains_and_cycles_are_compared_to_their_ends(site: Site, first: int) -> None:
    leader, follower, _ = leader_first(nodes := site.cluster(chain(1)))
    follower.stop()
    leader.call.fill()
    follower = site.start(chain(first), nodes.index(follower))
    follower.ready(TIMEOUT)
    follower.snapshot()
    if first == 2:
        assert '"links"' in until(lambda: status(follower).warnings.get("result-differed"))
    else:
        assert "result-differed" not in status(follower).warnings


@pytest.mark.parametrize("attribute", ["prices", "reply"])
@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize(
    "fields",
    [
        ["region"],
        [("region", str, "eu")],
        [("region", str, "us")],
        ["region", ("shop", str, "web")],
    ],
)
def test_the_defaults_of_a_key_are_no_difference(
    site: Site, attribute: str, version: int, fields: list[Any]
) -> None:
    def prices(fields: list[Any], region: str = "eu", values: tuple[int, int] = (5, 7)) -> Make:
        def make() -> dict[str, Any]:
            key = record("Key", "number", *fields, frozen=True)
            return {attribute: {key(1, region): values[0], key(2, "us"): values[1]}}

        return make

    other = [prices(fields, values=(6, 7)), prices(fields, values=(7, 5))]
    if attribute == "reply":
        other.append(prices(fields, "us"))
    elif len(fields) > 1:
        other = []  # with other fields, only a leader's snapshot can tell
    check(site, prices([("region", str, "us")]), [prices(fields)], other, version)
