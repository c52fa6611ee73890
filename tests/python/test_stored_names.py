"""Tests the table of the names that a stored pickle may use."""

import argparse
import importlib
import io

import divco
import pytest
from divco._bundle import pickling, stored_names
from divco._bundle.identity import Identity
from divco._core.errors import StepError, summarize
from divco._script import calls


def save(step: object) -> io.BytesIO:
    file = io.BytesIO()
    pickling.save((step, None), file, "main")
    file.seek(0)
    return file


def describe(step: object) -> dict[str, str]:
    identity = Identity()
    identity.add("step", step)
    return identity.parts


@pytest.mark.parametrize("row", stored_names._ROWS, ids=lambda row: row[0])
def test_each_row_ends_with_the_present_name(row: list[str]) -> None:
    module, name = row[-1].split(":")
    found = getattr(importlib.import_module(module), name)
    assert (found.__module__, found.__qualname__) == (module, name)


def test_a_script_may_use_each_public_name() -> None:
    public = [*(getattr(divco, name) for name in divco.__all__), divco.Trial.load]
    assert pickling.load(save(public), None, needs_data=False, device="cpu") == (public, None)


def test_private_code_without_a_row_is_never_stored() -> None:
    with pytest.raises(StepError, match="divco._core.errors.summarize is a private part"):
        save(summarize)


def test_a_renamed_class_opens_its_old_pickles_and_keeps_their_digests(monkeypatch: pytest.MonkeyPatch) -> None:
    step = calls.bind(vars_of, argparse.Namespace(lr=0.5))
    stored, parts = save(step), describe(step)

    row = ["divco._script.calls:_ConfigCall", "divco._script.calls:_Renamed"]
    monkeypatch.setattr(stored_names, "_ROW_OF", stored_names._ROW_OF | dict.fromkeys(row, row))
    renamed = type("_Renamed", (type(step),), {"__module__": calls.__name__})
    monkeypatch.setattr(calls, "_Renamed", renamed, raising=False)
    monkeypatch.delattr(calls, "_ConfigCall")

    loaded, _ = pickling.load(stored, None, needs_data=False, device="cpu")
    assert type(loaded) is renamed
    assert describe(loaded) == parts
    assert loaded() == {"lr": 0.5}


def vars_of(config: argparse.Namespace) -> dict[str, object]:
    return vars(config)
