"""What may differ between the released API and the present one."""

from collections.abc import Iterator

from listing import Listing, parent


def is_variant(signature: str) -> bool:
    return signature.removeprefix("hidden ").startswith("variant ")


def usable(listing: Listing) -> dict[str, str]:
    """Leaves out the variants of enums without a path, since nobody can write a pattern for one."""
    every = listing.signatures
    unnamed = {path for path in every if path.startswith("~") and is_variant(every[path])}
    return {path: every[path] for path in every if not {path, parent(path)} & unnamed}


def violations(released: Listing, present: Listing, additions: set[str]) -> Iterator[str]:
    old, new = usable(released), usable(present)
    for path, was in old.items():
        if path not in new:
            if parent(path) in new or parent(path) not in old:
                yield f"{path} is gone, or hidden"
            continue
        now = new[path]
        if was not in (now, now.removeprefix("const "), now.replace("provided", "required", 1)):
            yield f"{path} has changed\n    was: {was}\n    now: {now}"
        for lost in sorted(released.impls.get(path, set()) - present.impls.get(path, set())):
            yield f"{path} no longer implements {lost}"
    for path in sorted(new.keys() - old.keys()):
        yield from new_path(path, old, new, additions)
    for path in sorted(additions - (new.keys() - old.keys())):
        yield f"{path} is listed as an addition, but is none"


def new_path(
    path: str, old: dict[str, str], new: dict[str, str], additions: set[str]
) -> Iterator[str]:
    now, owner = new[path], parent(path)
    if ("." in path or is_variant(now)) and old.get(owner, "").endswith(" exhaustive"):
        yield f"{path} is new in an exhaustive type, which breaks users' literals and patterns"
    elif now.startswith("required ") and owner in old:
        yield f"{path} is new and has no default, which breaks users' impls"
    # The members of a new type come with it, and a type without a path comes with a signature.
    elif path not in additions and (owner in old or new.get(owner) == "mod"):
        yield f"{path} is new: make it private or #[doc(hidden)], or list it as an addition"
    if now.startswith(("struct", "enum")) and now.endswith(" exhaustive"):
        yield f"{path} is a new type that could never grow: make it #[non_exhaustive]"
