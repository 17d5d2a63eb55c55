"""How two releases compare states with shared objects, and dicts whose keys have fields."""

import dataclasses
from collections.abc import Callable
from typing import Any

import pytest
from harness import Site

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
    with site.start(release(1, old, fee=1)) as node:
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
    def tickets(step: int, name: str = "ada", owner: int = 0) -> Make:
        def make() -> dict[str, Any]:
            user, team = record("User", "name", "team"), record("Team", *["lead", "tags"][::step])
            ticket = record("Issue", *["author", "owner", "labels", "groups"][::step])
            labels = ["urgent"]
            users = [user(name, team(lead=None, tags=labels)), user("bob", None)]
            users[0].team.lead = users[0]
            groups = [labels]
            one = ticket(author=users[0], owner=users[owner], labels=labels, groups=[groups] * 2)
            return dict([("ticket", below(depth, one)), ("users", users)][::step])

        return make

    check(site, tickets(1), [tickets(-1)], [tickets(-1, "eve"), tickets(-1, owner=1)], version)


@pytest.mark.parametrize("depth", [0, 5])
def test_a_new_field_may_refer_to_existing_objects(site: Site, depth: int) -> None:
    def tickets(is_new: bool, name: str = "ada") -> Make:
        def make() -> dict[str, Any]:
            user = record("User", "name", "address")(name, record("Address", "city")("Oslo"))
            fields = ["assignee", "author"] if is_new else ["author"]
            ticket = record("Issue", *fields)(*[user] * len(fields))
            index = {"index": {name: user}} if is_new else {}
            return index | {"ticket": below(depth, ticket), "users": [user]}

        return make

    check(site, tickets(False), [tickets(True)], [tickets(True, "eve")])


def test_long_chains_and_cycles_are_compared_to_their_ends(site: Site) -> None:
    def chain(step: int, first: int = 1, length: int = 5000) -> Make:
        def make() -> dict[str, Any]:
            link = record("Link", *["left", "right", "value"][::step])
            links = [link(left=None, right=None, value=first)]
            lists: list[Any] = [[]]
            for _ in range(length):
                links.append(link(left=links[-1], right=links[-1], value=1))
            for _ in range(100):
                lists.append([lists[-1]] * 2)
            links[0].left = links[0]
            lists[0].append(lists[0])
            return {"links": links, "last": links[-1], "lists": lists}

        return make

    check(site, chain(1), [chain(-1)], [chain(-1, first=2), chain(-1, length=5001)])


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

    other = [prices(fields, "us"), prices(fields, values=(6, 7)), prices(fields, values=(7, 5))]
    check(site, prices([("region", str, "us")]), [prices(fields)], other, version)
