"""`raft.now()` on a host whose clock is set while it runs. This needs libfaketime."""

import glob
from pathlib import Path

import pytest
from harness import Site

PROGRAM = """
    import harness, pathlib, select
    time.sleep = lambda seconds: select.select([], [], [], seconds)  # libfaketime breaks the original
    def set_clock(offset):
        pathlib.Path("next").write_text(offset)
        os.replace("next", "offset")
    def error():
        return node.call.keep_cluster_time() - time.time()

    set_clock("+3h")
    harness.until(lambda: abs(error()) < 600)
    node.stop()
    node = raft.start(apps.Store, **options)
    assert abs(error()) < 600, "a snapshot has lost the correction"

    set_clock("+0")
    def is_slowed():
        first, begun = node.call.keep_cluster_time(), time.monotonic()
        time.sleep(0.5)
        return node.call.keep_cluster_time() - first < 0.6 * (time.monotonic() - begun)
    harness.until(is_slowed)
    node.stop()
    node = raft.start(apps.Store, **options)
    node.call.keep_cluster_time()
    times = node.call.get_items()
    assert times == sorted(times) and len(set(times)) == len(times)
"""


def test_the_time_follows_the_clock_but_never_goes_back(
    site: Site, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    [library] = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    (offset := tmp_path / "offset").write_text("+0")
    monkeypatch.setenv("LD_PRELOAD", library)
    monkeypatch.setenv("FAKETIME_TIMESTAMP_FILE", str(offset))
    monkeypatch.setenv("FAKETIME_NO_CACHE", "1")
    monkeypatch.setenv("FAKETIME_DONT_FAKE_MONOTONIC", "1")
    process = site.spawn(PROGRAM)
    assert process.wait() == 0, process.output()
