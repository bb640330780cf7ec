"""Reads the public items of a crate from rustdoc's JSON, and prints their signatures."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any

Json = dict[str, Any]

# The format is unstable. This is the one of Rust 1.95.
FORMAT = 57

# The auto traits that callers rely on. The others change with private fields all the time.
AUTO_TRAITS = ("Send", "Sync")


class UnknownFormat(Exception):
    pass


def document(source: Path, name: str, options: list[str]) -> Json:
    """Runs rustdoc without cargo, which would rebuild the dependencies under RUSTC_BOOTSTRAP."""
    variables = {"RUSTC_BOOTSTRAP": "1", "CARGO_PKG_VERSION": "0", "MAYFLY_VERSION": "0"}
    with tempfile.TemporaryDirectory() as output:
        command = ["rustdoc", str(source), f"--crate-name={name}", "--edition=2024", "-o", output]
        command += ["-Zunstable-options", "--output-format=json", "--document-hidden-items"]
        command += options
        subprocess.run(command, env=os.environ | variables, check=True)
        documentation: Json = json.loads(Path(output, f"{name}.json").read_bytes())
    if documentation["format_version"] != FORMAT:
        raise UnknownFormat("SKIPPED: public API: unknown JSON format of rustdoc; use Rust 1.95")
    return documentation


def variant(value: Json | str) -> tuple[str, Any]:
    """The tag and content of a serialized enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def trait_name(block: Json) -> str:
    return str(block["trait"]["path"]).split("::")[-1] if block["trait"] else ""


def is_field_or_method(item: Json) -> bool:
    kind, inner = variant(item["inner"])
    return kind == "struct_field" or (kind == "function" and "self" in dict(inner["sig"]["inputs"]))


class Crate:
    def __init__(self, documentation: Json):
        self.items = {item["id"]: item for item in documentation["index"].values()}
        self.paths = {int(id): path for id, path in documentation["paths"].items()}
        self.root = self.items[documentation["root"]]

    def all(self, ids: list[int | None]) -> list[Json]:
        return [self.items[id] for id in ids if id in self.items]

    def unaliased(self, item: Json) -> Json:
        """The type of this crate that an alias stands for. Any other item stands for itself."""
        target = item["inner"].get("type_alias", {}).get("type", {}).get("resolved_path", {})
        return self.unaliased(self.items[target["id"]]) if target.get("id") in self.items else item

    def exports(self, module: Json) -> dict[str, Json]:
        """A function's name ends in `()`, because a module or field may have the same name."""
        globbed: dict[str, Json] = {}
        named = {}
        for item in self.all(module["inner"]["module"]["items"]):
            use = item["inner"].get("use")
            target = self.items.get(use["id"], item) if use else item
            if use and use["is_glob"]:
                globbed |= self.members(target)
            elif not item["inner"].get("module", {}).get("is_stripped"):
                named[(use or item)["name"] + "()" * ("function" in target["inner"])] = target
        return globbed | named

    def parts(self, item: Json) -> tuple[list[Json], bool]:
        """The fields or variants, and whether a literal or match can list them all."""
        kind, inner = variant(item["inner"])
        is_closed = "non_exhaustive" not in item["attrs"]
        if kind == "enum":
            return self.all(inner["variants"]), is_closed
        if kind not in ("struct", "variant"):
            return [], False
        fields = variant(inner["kind"])[1] or []
        if isinstance(fields, list):
            return self.all(fields), is_closed and None not in fields
        return self.all(fields["fields"]), is_closed and not fields["has_stripped_fields"]

    def members(self, item: Json) -> dict[str, Json]:
        """Everything that can be reached through an item, except trait implementations."""
        kind, inner = variant(item["inner"])
        if kind == "module":
            return self.exports(item)
        members = self.all(inner["items"]) if kind == "trait" else self.parts(item)[0]
        for block in self.impls(item):
            members += [] if block["trait"] else self.all(block["items"])
        return {it["name"] + "()" * ("function" in it["inner"]): it for it in members}

    def dereferenced(self, item: Json) -> dict[str, Json]:
        """The fields and methods that a type offers through `Deref`."""
        members = {}
        for block in self.impls(item):
            for it in self.all(block["items"]) if trait_name(block) == "Deref" else []:
                target = it["inner"].get("assoc_type", {}).get("type", {}).get("resolved_path")
                if target and target["id"] in self.items:
                    members = self.members(self.items[target["id"]])
        return {name: it for name, it in members.items() if is_field_or_method(it)}

    def impls(self, item: Json) -> list[Json]:
        kind, inner = variant(item["inner"])
        ids = inner["impls"] if kind in ("struct", "enum", "union") else []
        blocks = [it["inner"]["impl"] for it in self.all(ids)]
        return [it for it in blocks if not it["blanket_impl"] and not it["is_negative"]]

    def traits(self, item: Json) -> list[tuple[str, Signature]]:
        """The name and signature of each trait implementation."""
        traits = []
        for block in self.impls(item):
            name = trait_name(block)
            if name in AUTO_TRAITS or (name not in ("", "Drop") and not block["is_synthetic"]):
                types = [it for it in self.all(block["items"]) if "assoc_type" in it["inner"]]
                types.sort(key=lambda it: it["name"])
                parts = [block["trait"], block["for"], *(it["inner"] for it in types)]
                traits.append((name, Signature(self, item, parts)))
        return traits

    def signature(self, owner: Json, item: Json) -> Signature:
        kind, inner = variant(item["inner"])
        if kind == "function":
            header = {**inner["header"], "is_const": False}
            inner = [header, inner["generics"], inner["sig"]]
        elif kind in ("struct", "enum", "union", "trait"):
            parameters = [variant(it["kind"]) for it in inner["generics"]["params"]]
            required = [sort for sort, it in parameters if not it.get("default")]
            inner = [required, inner.get("bounds"), inner.get("is_unsafe")]
        elif kind in ("constant", "static", "assoc_const", "type_alias"):
            kind, inner = kind.replace("static", "constant"), inner["type"]
        elif kind == "variant":
            inner = variant(inner["kind"])[0]
        elif kind == "use":
            inner = {"id": inner["id"], "args": None}
        elif kind in ("module", "macro"):
            inner = None
        return Signature(self, owner, [kind, inner])


class Signature:
    """Text that is independent of modules, aliases, and the names of arguments and lifetimes.

    Each `$` in `text` stands for the next of `types`, which are ids in the crate.
    """

    def __init__(self, crate: Crate, owner: Json, value: Any):
        self.crate = crate
        self.owner = owner
        self.types: list[int] = []
        self.text = self.show(value)

    def __str__(self) -> str:
        text = self.text
        for id in self.types:
            text = text.replace("$", self.crate.paths.get(id, {"path": "?"})["path"][-1], 1)
        return text

    def show(self, value: Any) -> str:
        if isinstance(value, list):
            return ", ".join(filter(None, map(self.show, value)))
        if not isinstance(value, dict):
            is_lifetime = str(value).startswith("'") and value != "'static"
            return "" if not value or is_lifetime or value in ("none", "Rust") else str(value)
        if value == {"generic": "Self"}:
            return self.show_path(self.owner["id"], None)
        if "id" in value:
            return self.show_path(value["id"], value["args"])
        if "is_c_variadic" in value:
            inputs = [["self" * (name == "self"), type] for name, type in value["inputs"]]
            return f"({self.show(inputs)}) -> {self.show(value['output'])}"
        # An `impl Trait` argument is also listed as a generic parameter, named by its source text.
        if value.get("name", "").startswith("impl "):
            return ""
        parts = [(key, self.show(part)) for key, part in value.items()]
        shown = [SYNTAX.get(key, "{}").format(text) for key, text in parts if text]
        return " ".join(shown) or "()" * ("tuple" in value)

    def show_path(self, id: int, arguments: Json | None) -> str:
        alias = self.crate.items.get(id, {}).get("inner", {}).get("type_alias")
        if alias:
            given = arguments["angle_bracketed"]["args"] if arguments else []
            names = [it["name"] for it in alias["generics"]["params"] if "type" in it["kind"]]
            types = [it["type"] for it in given if "type" in it]
            return self.show(substitute(alias["type"], dict(zip(names, types))))
        path = self.crate.paths.get(id)
        if path and path["crate_id"] != 0:
            return "::".join(path["path"]) + self.show(arguments)
        self.types.append(id)
        return "$" + self.show(arguments)


SYNTAX = {
    "angle_bracketed": "<{}>",
    "array": "[{}]",
    "borrowed_ref": "&{}",
    "dyn_trait": "dyn {}",
    "function_pointer": "fn{}",
    "impl_trait": "impl {}",
    "inputs": "({})",
    "is_async": "async",
    "is_mutable": "mut",
    "is_unsafe": "unsafe",
    "output": "-> {}",
    "raw_pointer": "*{}",
    "slice": "[{}]",
    "tuple": "({},)",
}


def substitute(value: Any, types: Json) -> Any:
    """Replaces generic parameters with `types`."""
    if isinstance(value, list):
        return [substitute(it, types) for it in value]
    if not isinstance(value, dict):
        return value
    given = types.get(value.get("generic", ""))
    return given or {key: substitute(it, types) for key, it in value.items()}
