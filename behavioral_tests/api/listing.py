"""The API as text: a line for each path, and one more with the traits that a type implements."""

from dataclasses import dataclass, field


@dataclass
class Listing:
    """A path ends in `()` for a function. `Type.name` is a field, and `~Type` is a type that users
    get from a signature but cannot name."""

    signatures: dict[str, str] = field(default_factory=dict)
    impls: dict[str, set[str]] = field(default_factory=dict)

    @staticmethod
    def parse(text: str) -> "Listing":
        listing = Listing()
        for line in text.splitlines():
            path, _, rest = line.partition(" ")
            if rest.startswith("implements "):
                listing.impls[path] = set(rest.removeprefix("implements ").split(" | "))
            else:
                listing.signatures[path] = rest
        return listing

    def text(self) -> str:
        lines = []
        for path, signature in sorted(self.signatures.items()):
            lines.append(f"{path} {signature}\n")
            if path in self.impls:
                lines.append(f"{path} implements {' | '.join(sorted(self.impls[path]))}\n")
        return "".join(lines)


def parent(path: str) -> str:
    return path[: max(path.rfind("::"), path.rfind("."), 0)]
