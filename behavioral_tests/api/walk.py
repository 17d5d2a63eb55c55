"""Finds all that users can reach from the facade, through re-exports and through signatures."""

from collections.abc import Iterator
from dataclasses import replace

from crates import Item, Json, Unreadable, Workspace
from listing import Listing
from signatures import Writer, enclosed, foreign, variant

TYPES = ("struct", "enum", "trait")

# Stable Rust cannot name these.
UNSTABLE_TRAITS = ("Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin")

# docs/levels.md has always called the view private, through which all of the store's memory
# could be reached. So only its name is held.
PRIVATE = ("~View",)


class Walk:
    """A type is known by its path in the facade, or else by its bare name, and never by the place
    of its definition. Of several names it keeps the one that it has in the released listing.
    Bare names that repeat are numbered, in the order of the paths that lead to them."""

    def __init__(self, workspace: Workspace, released: Listing) -> None:
        self.workspace = workspace
        self.released = released
        self.listing = Listing()
        self.paths: dict[Item, list[str]] = {}
        self.names: dict[Item, str] = {}

    def run(self, facade: str) -> Listing:
        self.module(facade, self.workspace.crate(facade).root)
        for item, paths in self.paths.items():
            if item.kind in TYPES:
                self.names[item] = self.choose_name(item, paths)
        items = {path: item for item, paths in self.paths.items() for path in paths}
        for path, item in sorted(items.items()):
            if item.kind not in TYPES:
                self.add(path, self.writer(item).value(item))
            elif path != self.names[item]:
                self.add(path, f"= {self.names[item]}")
        done = 0
        while done < len(self.names):
            for item in sorted(list(self.names)[done:], key=self.names.__getitem__):
                self.definition(item)
                done += 1
            self.trait_impls()
        return self.listing

    def add(self, path: str, signature: str) -> None:
        self.listing.signatures[path] = signature

    def module(self, path: str, module: Item) -> None:
        self.add(path, "mod")
        for (name, _), item in self.exports(module).items():
            if isinstance(item, str):
                self.add(f"{path}::{name}", f"= {item}")
            elif item and item.kind == "module":
                self.module(f"{path}::{name}", item)
            elif item:
                full = member(path, item, name)
                was_alias = self.released.signatures.get(full, "").startswith("type")
                meant = item if was_alias else self.behind_alias(item)
                self.paths.setdefault(meant, []).append(full)

    def exports(self, module: Item) -> dict[tuple[str, bool], Item | str | None]:
        """By name and namespace. None is private or hidden, and still shadows what a glob brings."""
        by_glob: dict[tuple[str, bool], Item | str | None] = {}
        by_name: dict[tuple[str, bool], Item | str | None] = {}
        for item in module.crate.all(module.inner["items"]):
            name, visible = item.name, item.public and not item.hidden
            if item.kind == "use":
                name, number = item.inner["name"], item.inner["id"]
                target = self.workspace.find(item.crate, number)
                if item.inner["is_glob"] and visible:
                    if target is None or target.kind != "module":
                        raise Unreadable(f"cannot follow {item.inner['source']}::*")
                    by_glob |= {key: each for key, each in self.exports(target).items() if each}
                if item.inner["is_glob"]:
                    continue
                if target is None:
                    by_name[name, False] = (
                        foreign(item.crate.paths[number]["path"]) if visible else None
                    )
                    continue
                item, visible = target, visible and not target.hidden
            is_value = item.kind in ("function", "constant", "static")
            by_name[name, is_value] = item if visible else None
        return by_glob | by_name

    def behind_alias(self, item: Item) -> Item:
        """Returns what an alias stands for, if users can do the same with both. They cannot import
        variants through an alias, nor call it as a constructor."""
        path = item.inner["type"].get("resolved_path") if item.kind == "type_alias" else None
        target = self.workspace.find(item.crate, path["id"]) if path else None
        if not path or not target or target.kind != "struct":
            return item
        form, fields = variant(target.inner["kind"])
        if form != "plain" and all(each.public for each in target.crate.all(fields or [])):
            return item
        writer = replace(self.writer(item), name_of=lambda each: each.name)
        is_general = writer.arguments(path["args"]) == writer.generics(item.inner["generics"])
        return target if is_general else item

    def choose_name(self, item: Item, paths: list[str]) -> str:
        released = self.released.signatures
        kept = [path for path in paths if not released.get(path, "=").startswith("=")]
        if not kept and released.get(f"~{item.name}", "").startswith(item.kind):
            return self.name_of(item)
        return min(kept or paths, key=lambda path: (path.count("::"), path))

    def name_of(self, item: Item) -> str:
        if item not in self.names:
            namesakes = sum(
                each.partition("#")[0] == f"~{item.name}" for each in self.names.values()
            )
            self.names[item] = f"~{item.name}" + (f"#{namesakes + 1}" if namesakes else "")
        return self.names[item]

    def writer(self, item: Item) -> Writer:
        return Writer(self.workspace, item.crate, self.name_of)

    def definition(self, item: Item) -> None:
        path, it, writer = self.names[item], item.inner, self.writer(item)
        if path in PRIVATE:
            self.add(path, "private")
            return
        head = item.kind + writer.generics(it["generics"])
        if item.kind == "trait":
            bounds = enclosed(": ", [writer.bounds(it["bounds"])])
            self.add(path, head + bounds + " dyn" * it["is_dyn_compatible"])
            for each in item.crate.all(it["items"]):
                default = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
                need = "provided" if each.inner[default[each.kind]] else "required"
                if need == "required" or not each.hidden:
                    self.add(member(path, each), f"{need} {hidden(each)}{writer.value(each)}")
            return
        if item.kind == "struct":
            self.add(path, f"{head} {self.fields(path, item)}")
        else:
            self.add(path, f"{head} {'open' if item.non_exhaustive else 'exhaustive'}")
            for each in item.crate.all(it["variants"]):
                if not (each.hidden and item.non_exhaustive):
                    name = member(path, each)
                    self.add(name, f"{hidden(each)}variant {self.fields(name, each)}")
        for block in item.crate.all(it["impls"]):
            if block.inner["trait"] is None and not block.hidden:
                self.methods(path, block)

    def fields(self, path: str, item: Item) -> str:
        """Lists the fields. Returns their form, and whether users can name all in a literal."""
        form, it = variant(item.inner["kind"])
        fields = item.crate.all(it["fields"] if isinstance(it, dict) else it or [])
        shown = [
            each for each in fields if (each.public or item.kind == "variant") and not each.hidden
        ]
        for each in shown:
            self.add(f"{path}.{each.name}", self.writer(item).type(each.inner))
        if item.non_exhaustive or len(shown) < len(fields):
            return "open"
        return f"{'{}' if isinstance(it, dict) else '()' if form == 'tuple' else 'unit'} exhaustive"

    def methods(self, path: str, block: Item) -> None:
        shown = [
            each
            for each in block.crate.all(block.inner["items"])
            if each.public and not each.hidden
        ]
        if not shown:
            return
        writer = self.writer(block)
        own = writer.type(block.inner["for"])
        context = condition(path, own, writer.generics(block.inner["generics"]))
        for each in shown:
            name = member(path, each)
            signature = replace(writer, known={"Self": own}).value(each) + context
            # Blocks for different parameters may each have a method of this name.
            others = [self.listing.signatures[name]] if name in self.listing.signatures else []
            self.add(name, " | ".join(sorted([*others, signature])))

    def trait_impls(self) -> None:
        for crate in list(self.workspace.crates.values()):
            for block in crate.items.values():
                if block.kind == "impl" and block.inner["trait"] and not block.hidden:
                    self.trait_impl(block)

    def trait_impl(self, block: Item) -> None:
        it = block.inner
        if it["blanket_impl"] or it["is_negative"]:
            return
        numbers = list(mentioned([it["for"], it["trait"]]))
        if any(each not in block.crate.paths for each in numbers):
            return  # It is about a type inside a function.
        about = [self.workspace.find(block.crate, each) for each in numbers]
        meant = [self.behind_alias(each) for each in about if each]
        ours = [each for each in meant if each.kind in TYPES]
        if not ours or any(each not in self.names or self.names[each] in PRIVATE for each in ours):
            return
        path, writer = self.names[ours[0]], self.writer(block)
        own = writer.type(it["for"])
        writer = replace(writer, known={"Self": own})
        text = writer.path(it["trait"])
        if text in UNSTABLE_TRAITS:
            return
        types = [each for each in block.crate.all(it["items"]) if each.kind == "assoc_type"]
        text += enclosed(
            " {", sorted(f"{t.name} = {writer.type(t.inner['type'])}" for t in types), "}"
        )
        text += condition(path, own, writer.generics(it["generics"]))
        self.listing.impls.setdefault(path, set()).add(text)


def member(path: str, item: Item, name: str | None = None) -> str:
    return f"{path}::{name or item.name}{'()' * (item.kind == 'function')}"


def condition(path: str, own: str, generics: str) -> str:
    """Says for which types an impl holds, unless it holds for all that `path` names."""
    is_general = own == path or (own == path + generics and " where " not in generics)
    return "" if is_general else f" for{generics} {own}"


def hidden(item: Item) -> str:
    return "hidden " * item.hidden


def mentioned(described: Json) -> Iterator[int]:
    if isinstance(described, dict):
        if "id" in described:
            yield described["id"]
        described = list(described.values())
    if isinstance(described, list):
        for each in described:
            yield from mentioned(each)
