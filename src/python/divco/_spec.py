"""Reads, combines and writes the content of sweep files. Here, a spec is one dictionary with the fields of both `metadata` and `spec`."""
import contextlib
import json
import os
import pathlib
import tempfile
from collections.abc import Mapping
from typing import Any

from ._program import Json, call, execute, to_options

SWEEP_FIELDS = {"tags", "note", "seed", "method", "metric", "limits", "resources", "on_collapse", "early_terminate", "confirm", "order"}

_METADATA = ("name", "tags", "note")
_NETWORKS = {"generator", "discriminator", "reverse_generator", "reverse_discriminator", "encoder", "features", "perceptual", "file"}


class Draft:
    """A spec in two layers: `given` has what the user asked for, and `suggested` has the settings of `divco init` for the rest."""

    def __init__(self, source: Mapping[str, Any] | pathlib.Path):
        self.suggested: Json = {}
        if isinstance(source, Mapping):
            self.given = locate(_unwrap(source), pathlib.Path.cwd())
        elif source.suffix in (".yaml", ".yml", ".json"):
            self.given = locate(read(source), source.parent)
        else:
            with tempfile.TemporaryDirectory() as folder:
                first = read(call("init", source, "--file", f"{folder}/sweep.yaml")["file"])
            self.suggested = {"trial": first["trial"]}
            self.given = {"name": first["name"], "trial": {"task": first["trial"]["task"], "dataset": {"name": "image-folder", "path": str(source)}}}

    def change(self, changes: Json) -> None:
        """Overrides fields. A field that becomes searched loses its earlier value."""
        for path in changes.get("parameters", {}):
            _remove(self.given, f"trial.{path}")
            self.given.get("parameters", {}).pop(path, None)
        self.given = _merge(self.given, changes)

    def is_given(self, path: str) -> bool:
        """Returns True if a field of the trial, such as model.latent_dim, is fixed or searched, and not merely suggested."""
        return _find(self.given, f"trial.{path}") is not None or path in self.given.get("parameters", {})

    def set(self, fields: Mapping[str, Any]) -> None:
        """Sets fields of the trial, by path."""
        for path, value in fields.items():
            for name in reversed(["trial", *path.split(".")]):
                value = {name: value}
            self.given = _merge(self.given, value)

    def combine(self) -> Json:
        spec = _merge(self.suggested, {})
        for path in self.given.get("parameters", {}):
            _remove(spec, f"trial.{path}")

        # init's shards are meant for init's batch_size.
        if self.is_given("batch_size"):
            _remove(spec, "trial.shards")

        # init's load_size is meant for init's image_size. With another one, it would crop the images.
        if self.is_given("model.image_size") and _remove(spec, "trial.dataset.load_size"):
            spec["trial"]["dataset"]["load_size"] = _find(self.given, "trial.model.image_size")
        return _without_none(_merge(spec, self.given))

    def list_suggestions(self) -> Json:
        """Returns the fields of the trial whose values init has chosen, by path."""
        spec = self.combine()
        return {
            path: value for path, value in _flatten(self.suggested.get("trial", {})).items()
            if _find(spec, f"trial.{path}") == value and (path == "task" or not self.is_given(path))}

    def validate(self, server: str | None) -> Json:
        """Returns the report of `divco validate`. First drops the suggestions that don't fit, such as `negatives` with `objective: none`."""
        if _find(self.given, "trial.model.latent_dim") == 0 and not self.is_given("objective"):
            self.set({"objective": "none"})
        with tempfile.TemporaryDirectory() as folder:
            while True:
                answer = execute("validate", write(self.combine(), pathlib.Path(folder, "sweep.json")), *to_options(server=server))
                if "valid" not in answer.result:
                    answer.fail()
                if answer.result["valid"]:
                    return answer.result
                errors = answer.result["errors"]
                unfit = [error["field"] for error in errors if not isinstance(_find(self.suggested, error["field"]), dict)]
                if not [field for field in unfit if _remove(self.suggested, field)]:
                    raise ValueError("\n".join(f"{error['field']}: {error['message']}" for error in errors))


def read(file: str | pathlib.Path) -> Json:
    import yaml

    class Loader(yaml.BaseLoader):
        """Reads values as divco does. PyYAML's own rules would make 1e-3 a string, and the name no a boolean."""

        def construct_scalar(self, node: Any) -> Any:
            if not node.style:
                for parse in (json.loads, float):
                    with contextlib.suppress(ValueError):
                        return parse(node.value)
            return node.value

        def construct_mapping(self, node: Any, deep: bool = False) -> Any:
            names = [name.value for name, _ in node.value]
            if repeated := [name for name in names if names.count(name) > 1]:
                raise ValueError(f"{file}:{node.start_mark.line + 1}: {repeated[0]} is given twice; remove one of them")
            return super().construct_mapping(node, deep)

    try:
        with open(file, "rb") as stream:
            content = yaml.load(stream, Loader)
    except yaml.YAMLError as error:
        raise ValueError(str(error)) from None
    if not isinstance(content, dict):
        raise ValueError(f"{file} isn't a sweep file: expected a mapping with apiVersion, kind, metadata and spec")
    return _unwrap(content)


def write(spec: Json, file: pathlib.Path) -> pathlib.Path:
    """Writes a sweep file, in JSON, and returns its path."""
    metadata = {"name": "sweep"} | {name: spec[name] for name in _METADATA if name in spec}
    fields = {name: value for name, value in spec.items() if name not in _METADATA}
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps({"apiVersion": "divco/v1", "kind": "Sweep", "metadata": metadata, "spec": fields}, indent=2, ensure_ascii=False), "utf-8")
    return file


def locate(value: Any, folder: pathlib.Path, field: str = "") -> Any:
    """Returns a copy with only the types of JSON, in which the paths of images and networks that exist in `folder` are absolute."""
    if isinstance(value, Mapping):
        return {name: locate(one, folder, field if name == "values" else str(name).rpartition(".")[2]) for name, one in value.items()}
    if hasattr(value, "tolist"):        # NumPy and PyTorch
        value = value.tolist()
    if isinstance(value, (list, tuple, range)):
        return [locate(one, folder, field) for one in value]
    if isinstance(value, (str, os.PathLike)):
        path = os.path.abspath(folder / value)
        is_found = (field == "path" and os.path.exists(path)) or (field in _NETWORKS and os.path.isfile(path))
        return path if is_found else os.fspath(value)
    if value is None or isinstance(value, (int, float)):
        return value
    raise TypeError(f"{field}: expected a number, a text, a list or a dictionary, found {type(value).__name__}")


def _unwrap(content: Mapping[str, Any]) -> Json:
    """Returns the spec in a sweep file. Unknown keys stay, so that divco reports them."""
    fields = {name: value for name, value in content.items() if name not in ("apiVersion", "kind", "metadata", "spec")}
    return {**fields, **content.get("metadata", {}), **content.get("spec", {})}


def _merge(base: Any, changes: Any) -> Any:
    """Returns a deep copy of `base` with `changes`."""
    if not isinstance(changes, dict):
        return changes
    merged = {name: _merge(None, value) for name, value in base.items()} if isinstance(base, dict) else {}
    return merged | {name: _merge(merged.get(name), value) for name, value in changes.items()}


def _without_none(spec: Json) -> Json:
    return {name: _without_none(value) if isinstance(value, dict) else value for name, value in spec.items() if value is not None}


def _flatten(fields: Json, prefix: str = "") -> Json:
    flat: Json = {}
    for name, value in fields.items():
        flat |= _flatten(value, f"{prefix}{name}.") if isinstance(value, dict) else {prefix + name: value}
    return flat


def _find(spec: Any, path: str) -> Any:
    for name in filter(None, path.split(".")):
        spec = spec.get(name) if isinstance(spec, dict) else None
    return spec


def _remove(spec: Json, path: str) -> bool:
    """Removes a field, and returns True if it was there."""
    section, _, name = path.rpartition(".")
    fields = _find(spec, section)
    return isinstance(fields, dict) and fields.pop(name, None) is not None
