"""The checker of histories must accept what can have happened, and nothing else."""

import unittest

from linearizable import Call, find_impossible

NEVER = float("inf")


class Histories(unittest.TestCase):
    def test_what_one_order_explains_is_accepted(self) -> None:
        for history in [
            [Call("a", 0, 1, "set", b"1"), Call("a", 2, 3, "get", b"1")],
            [Call("a", 0, 3, "set", b"1"), Call("a", 1, 2, "get", b"")],
            [Call("n", 0, 1, "increment", b"2"), Call("n", 0, 1, "increment", b"1")],
            [Call("n", 0, NEVER, "increment", b""), Call("n", 5, 6, "get", b"1")],
            [Call("n", 0, NEVER, "increment", b""), Call("n", 5, 6, "get", b"")],
        ]:
            self.assertIsNone(find_impossible(history), history)

    def test_what_no_order_explains_is_found(self) -> None:
        for history in [
            [Call("a", 0, 1, "set", b"1"), Call("a", 2, 3, "get", b"")],
            [Call("n", 0, 1, "increment", b"1"), Call("n", 0, 1, "increment", b"1")],
            [Call("n", 0, 1, "increment", b"1"), Call("n", 2, 3, "increment", b"3")],
        ]:
            self.assertEqual(find_impossible(history), history[-1], history)


if __name__ == "__main__":
    unittest.main()
