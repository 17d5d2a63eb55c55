"""Modules that are loaded twice, and the annotations of newer Pythons."""

import sys
import textwrap

from harness import Site

SEATS = """
import dataclasses, enum, raft_library as raft

@raft.register
@dataclasses.dataclass(frozen=True)
class Seat:
    row: int

class Side(enum.Enum):
    LEFT = 1

raft.register(Side)

class Seats(raft.Replicated, name="seats"):
    def __init__(self):
        self.taken = {}

    @raft.command
    def book(self, seat, side):
        assert (seat, side) == (Seat(seat.row), Side.LEFT)
        return self.taken.setdefault((seat, side), len(self.taken))
"""


def run(site: Site, module: str, code: str) -> None:
    (site.directory / "main.py").write_text(module)
    process = site.run(f"options = {site.options(0)!r}\n{textwrap.dedent(code)}")
    assert process.wait() == 0, process.output()


def test_a_reloaded_module_keeps_its_classes_while_a_node_runs(site: Site) -> None:
    code = """
        import importlib, pathlib, main, pytest, raft_library as raft
        with raft.start(main.Seats, **options) as node:
            for _ in range(2):
                assert node.call.book(main.Seat(1), main.Side.LEFT) == 0
                importlib.reload(main)
            node.snapshot()
            file = pathlib.Path("main.py")
            file.write_text(file.read_text().replace("row: int", "row: int; deck: int = 0"))
            with pytest.raises(TypeError, match="cannot change Seat while a node runs"):
                importlib.reload(main)
        importlib.reload(main)
        with raft.start(main.Seats, **options) as node:
            assert node.call.book(main.Seat(1, 0), main.Side.LEFT) == 0
    """
    run(site, SEATS, code)


def test_a_script_may_import_itself(site: Site) -> None:
    script = """
if __name__ == "__main__":
    import main
    for names in globals(), vars(main):
        with raft.start(names["Seats"], **options) as node:
            assert node.call.book(names["Seat"](1), names["Side"].LEFT) == 0
"""
    code = "import runpy; runpy.run_path('main.py', {'options': options}, '__main__')"
    run(site, SEATS + script, code)


def test_an_annotation_is_never_evaluated(site: Site) -> None:
    annotation = "Missing" if sys.version_info >= (3, 14) else "'Missing'"
    code = """
        import main, raft_library as raft
        with raft.start(main.Seats, **options) as node:
            assert node.call.book(main.Seat(1), main.Side.LEFT) == 0
    """
    run(site, SEATS.replace("seat, side):", f"seat: {annotation}, side):"), code)
