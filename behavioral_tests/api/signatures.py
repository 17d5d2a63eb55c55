"""Types and signatures as text, in which two spellings of the same type are equal."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace

from crates import Crate, Item, Json, Unreadable, Workspace


def enclosed(before: str, parts: Iterable[str], after: str = "", between: str = ", ") -> str:
    """Joins the parts that are not empty. Without any, the result is empty."""
    text = between.join(part for part in parts if part)
    return before + text + after if text else ""


def variant(tagged: Json) -> tuple[str, Json]:
    return (tagged, None) if isinstance(tagged, str) else next(iter(tagged.items()))


def foreign(path: list[str]) -> str:
    """Names an item of another project without the private modules, which change with versions."""
    if path[0] not in ("std", "core", "alloc"):
        return f"{path[0]}::{path[-1]}"
    ambiguous = path[1] in ("fmt", "io", "error", "thread") and path[-1] not in ("Debug", "Display")
    return f"{path[1]}::{path[-1]}" if ambiguous else path[-1]


@dataclass(frozen=True)
class Writer:
    workspace: Workspace
    crate: Crate
    name_of: Callable[[Item], str]
    # What `Self` and the parameters of an alias stand for.
    known: dict[str, str] = field(default_factory=dict)

    def type(self, described: Json) -> str:
        kind, it = variant(described)
        match kind:
            case "primitive" | "generic":
                return str(self.known.get(it, it))
            case "resolved_path":
                return self.path(it)
            case "tuple":
                return f"({', '.join(map(self.type, it))}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                lifetime = enclosed("", [self.lifetime(it["lifetime"])], " ")
                return f"&{lifetime}{'mut ' * it['is_mutable']}{self.type(it['type'])}"
            case "raw_pointer":
                return f"*{'mut' if it['is_mutable'] else 'const'} {self.type(it['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                traits = sorted(self.path(each["trait"]) for each in it["traits"])
                return enclosed("dyn ", [*traits, self.lifetime(it["lifetime"])], between=" + ")
            case "function_pointer":
                return f"{'unsafe ' * it['header']['is_unsafe']}fn{self.call(it['sig'])}"
            case "qualified_path":
                return f"{self.type(it['self_type'])}::{it['name']}{self.arguments(it['args'])}"
        raise Unreadable(f"a type of the unknown kind {kind}")

    def lifetime(self, name: str | None) -> str:
        return "" if name in (None, "'_") else self.known.get(str(name), str(name))

    def path(self, path: Json) -> str:
        item = self.workspace.find(self.crate, path["id"])
        if item is None:
            return foreign(self.crate.paths[path["id"]]["path"]) + self.arguments(path["args"])
        if item.kind != "type_alias":
            return self.name_of(item) + self.arguments(path["args"])
        given = path["args"]["angle_bracketed"]["args"] if path["args"] else []
        inside = replace(self, crate=item.crate, known={})
        for place, parameter in enumerate(item.inner["generics"]["params"]):
            if place < len(given):
                meaning = self.argument(given[place])
            else:
                default = parameter["kind"].get("type", {}).get("default")
                meaning = inside.type(default) if default else ""
            inside.known[parameter["name"]] = meaning
        return inside.type(item.inner["type"])

    def argument(self, described: Json) -> str:
        kind, it = variant(described)
        if kind == "lifetime":
            return self.lifetime(it)
        return self.type(it) if kind == "type" else str(it["expr"])

    def arguments(self, described: Json) -> str:
        if described is None:
            return ""
        kind, it = variant(described)
        if kind == "parenthesized":
            return self.call(
                {"inputs": [("_", each) for each in it["inputs"]], "output": it["output"]}
            )
        parts = [self.argument(each) for each in it["args"]]
        for each in it["constraints"]:
            how, what = variant(each["binding"])
            rule = f" = {self.argument(what)}" if how == "equality" else f": {self.bounds(what)}"
            parts.append(each["name"] + rule)
        return enclosed("<", parts, ">")

    def bounds(self, bounds: Json) -> str:
        parts = []
        for kind, it in map(variant, bounds):
            if kind == "trait_bound":
                parts.append("?" * (it["modifier"] == "maybe") + self.path(it["trait"]))
            elif kind == "outlives":
                parts.append(self.lifetime(it))
            else:
                parts.append(f"use<{', '.join(variant(each)[1] for each in it)}>")
        return enclosed("", sorted(parts), between=" + ")

    def generics(self, generics: Json) -> str:
        """Writes parameters with their bounds, wherever the source has put these."""
        names = []
        bounds: dict[str, list[Json]] = {}
        for parameter in generics["params"]:
            name, (kind, it) = parameter["name"], variant(parameter["kind"])
            if kind == "lifetime":
                names.append(self.lifetime(name))
                bounds[name] = [{"outlives": each} for each in it["outlives"]]
            elif kind == "const":
                names.append(f"const {name}: {self.type(it['type'])}")
            elif not it["is_synthetic"]:
                names.append(f"{name} = {self.type(it['default'])}" if it["default"] else name)
                bounds[name] = list(it["bounds"])
        for kind, it in map(variant, generics["where_predicates"]):
            if kind == "bound_predicate":
                bounds.setdefault(self.type(it["type"]), []).extend(it["bounds"])
            else:
                outlived = [{"outlives": each} for each in it["outlives"]]
                bounds.setdefault(it["lifetime"], []).extend(outlived)
        rules = sorted(f"{name}: {self.bounds(each)}" for name, each in bounds.items() if each)
        return enclosed("<", [enclosed("", names), enclosed("where ", rules)], ">", " ")

    def call(self, signature: Json) -> str:
        inputs = (
            self.type(each) if name != "self" else replace(self, known={"Self": "self"}).type(each)
            for name, each in signature["inputs"]
        )
        output = self.type(signature["output"]) if signature["output"] else "()"
        return f"({', '.join(inputs)})" + (f" -> {output}" if output != "()" else "")

    def value(self, item: Item) -> str:
        """Writes an item that has no members. The values of constants are free to change."""
        it = item.inner
        match item.kind:
            case "function":
                words = [
                    word for word in ("const", "async", "unsafe") if it["header"][f"is_{word}"]
                ]
                return (
                    " ".join([*words, "fn"]) + self.generics(it["generics"]) + self.call(it["sig"])
                )
            case "constant" | "assoc_const":
                return f"constant {self.type(it['type'])}"
            case "static":
                return f"static {self.type(it['type'])}"
            case "type_alias":
                return f"type{self.generics(it['generics'])} = {self.type(it['type'])}"
            case "assoc_type":
                bounds = enclosed(": ", [self.bounds(it["bounds"])])
                return f"type{self.generics(it['generics'])}{bounds}"
        raise Unreadable(f"{item.name} is of the unknown kind {item.kind}")
