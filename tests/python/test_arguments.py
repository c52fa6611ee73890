"""Tests that `main` gets its arguments as they were given. Only `repr` tells 2 from 2.0 and True."""

import collections
import enum
import functools
import json
import math
import pathlib
import zlib

import divco
import numpy
import pytest
import torch
from assertions import assert_mentions
from divco._client.progress import read_parameters
from divco._client.settings import to_changes, to_mapping
from divco._core.arguments import decode_all
from divco._core.errors import StepError
from divco._program import call
from torch import nn

CONFIG = {"dict": [["z", 1], ["a.b", {"dict": [[3, 0], ["layers", [{"dict": [["width", 8]]}]]]}]]}


class TestRefusals:
    def test_all_other_types_are_refused_at_once_with_their_paths_and_fixes(self):
        circle = []
        circle.append(circle)
        fixes = [
            (pathlib.Path("data"), "str(value)"),
            (enum.IntEnum("Mode", "FAST").FAST, "value.name"),
            (collections.namedtuple("Size", "height")(1), "tuple(value)"),
            (collections.OrderedDict(), "dict(value)"),
            (collections.OrderedDict(model=collections.OrderedDict()), "each mapping inside"),
            (torch.float16, "name"),
            ({1}, "sorted(value)"),
            (numpy.float64(1), "value.item()"),
            (torch.ones(2), "value.tolist()"),
            ({(1, 2): 3}, "(1, 2)"),
            ({1: 0, "1": 0}, "rename"),
            ("\ud800", "Unicode"),
        ]
        arguments = {"config": {"all": [value for value, _ in fixes]}, "circle": circle}
        with pytest.raises(divco.InputError) as raised:
            divco.run(spec={}, arguments=arguments, parameters={"arguments.act": ["relu", nn.ReLU]})
        *errors, endless, searched = raised.value.errors
        for index, (error, (_, fix)) in enumerate(zip(errors, fixes, strict=True)):
            assert_mentions(str(error), f"arguments.config.all[{index}]", fix)
        assert (endless.field, searched.field) == ("trial.arguments.circle[0]", "parameters.arguments.act[1]")

    @pytest.mark.parametrize(
        "source",
        [
            {"arguments.a": range(2)},
            {"spec": {"trial": {"arguments": {"a": range(2)}}}},
            {"spec": {"parameters": {"arguments.a": {"values": [range(2)]}}}},
        ],
    )
    def test_arguments_are_found_in_each_layout(self, source):
        with pytest.raises(divco.InputError, match=r"^(arguments|parameters)\.a\b"):
            to_mapping(source)

    @pytest.mark.parametrize("values", [range(2), (0, 1), numpy.arange(2)])
    def test_any_sequence_lists_the_values_to_search(self, values):
        assert to_changes([("parameters.arguments.a", values)]) == ["--set", "parameters.arguments.a=[0, 1]"]


class TestKeys:
    def test_a_dotted_name_replaces_a_value_of_a_dictionary_in_its_place(self):
        given = {"config.z": None, "config": CONFIG, "config.a.b.3": 1, "config.a.b.layers.0.width": 9, "other.z": 2}
        expected = {"config": {"z": None, "a.b": {3: 1, "layers": [{"width": 9}]}}, "other.z": 2}
        assert repr(decode_all(given)) == repr(expected)

    def test_a_misspelled_key_is_refused(self):
        with pytest.raises(StepError, match=r"arguments.config.a.b.layer: .* config.a.b.layers"):
            decode_all({"config": CONFIG, "config.a.b.layer": 1})

    def test_a_name_with_two_meanings_is_refused(self):
        with pytest.raises(StepError, match=r"arguments.config.a.b: .*2"):
            decode_all({"config": {"dict": [["a.b", 1], ["a", {"dict": [["b", 1]]}]]}, "config.a.b": 2})


@pytest.mark.long
@pytest.mark.needs("hypothesis")
def test_any_argument_comes_back_from_the_program():
    import hypothesis
    from hypothesis import strategies as st

    strings = st.text() | st.sampled_from(["null", "None", "1e3", "~", "<<", "float", "a\x85\u2028 b", "😀"])
    integers = st.integers() | st.integers(2**53 - 2, 2**53 + 2) | st.just(10**15)
    values = st.recursive(
        st.none() | st.booleans() | integers | st.floats() | strings,
        lambda inner: (
            st.lists(inner)
            | st.lists(inner).map(tuple)
            | st.dictionaries(strings, inner)
            | st.dictionaries(integers, inner)
        ),
        max_leaves=6,
    )

    @hypothesis.settings(
        max_examples=4, deadline=None, derandomize=True, suppress_health_check=list(hypothesis.HealthCheck)
    )
    @hypothesis.given(st.lists(values, min_size=30, max_size=30))
    def check(given):
        named = [(f"a{index:02}", value) for index, value in enumerate(given)]
        searched = {f"arguments.{name}": [value] for name, value in named[:10]}
        changes = to_changes([("arguments", dict(named[10:])), ("parameters", searched)])
        spec = call("validate", json.dumps({"module": f"{__file__}:report", "batch_size": 4}), *changes)["spec"]
        drawn = {path.partition(".")[2]: one["values"][0] for path, one in spec["parameters"].items()}
        assert repr(decode_all(spec["trial"]["arguments"] | drawn)) == repr(dict(named))

    check()


def summarize(arguments):
    return zlib.crc32(repr(sorted(arguments.items())).encode()) % 100_000


def report(**arguments):
    G = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(G.parameters(), 0.01)
    seen = summarize(arguments)

    def train_step(batch):
        loss = G(batch["x"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return {"loss": loss, "seen": seen}

    return divco.Loop(train_step, [{"x": torch.full([1], float(row))} for row in range(8)])


@pytest.mark.long
@pytest.mark.needs("pandas")
def test_arguments_reach_the_workers_and_come_back_in_the_results():
    fixed = {"value": None, "limit": math.inf, "scale": 2.0, "config": {"z": (), "model": {"depth": 0, 7: [-0.0]}}}
    fixed["deep"] = functools.reduce(lambda inner, key: {key: inner}, range(10), 2**70)
    depths = [None, 2, 2.0, (1, [2])]
    path = "arguments.config.model.depth"
    place = {"devices": "cpu:1", "progress": False}
    settings = {"steps": 1, "batch_size": 4, "method": "grid"}
    sweep = divco.run(report, arguments=fixed, parameters={path: depths}, **settings, **place)

    table = sweep.trials()
    assert list(table)[:2] == ["value", "params.config.model.depth"]
    assert not {"mean", "mean_error", "inexact", "changed_at"} & set(table)
    assert "arguments." not in pathlib.Path("results", sweep.id, "trials.csv").read_text()
    assert repr(list(table["params.config.model.depth"])) == repr(depths)
    for depth, seen in zip(depths, table["metrics.seen"]):
        fixed["config"]["model"]["depth"] = depth
        assert seen == summarize(fixed)
    assert sweep[3].load().seen == summarize(fixed)
    assert sweep[3].replay(1).module.seen == summarize(fixed)

    again = divco.run(spec=pathlib.Path("results", sweep.id, "spec.yaml"), name="again", **place).trials()
    assert repr(list(again["params.config.model.depth"])) == repr(depths)
    assert list(again["metrics.seen"]) == list(table["metrics.seen"])


@pytest.mark.slow
def test_another_error_does_not_make_an_argument_look_like_an_unknown_field():
    pathlib.Path("tiny.py").write_text("def main(lr=0.1): ...")
    with pytest.raises(divco.InputError) as raised:
        divco.run("tiny.py:main", parameters={"lr": [1, 2]}, steps=9, limits={"max_trials": -1})
    assert [error.field for error in raised.value.errors] == ["limits.max_trials"]


def test_a_searched_argument_keeps_its_prefix_only_if_its_name_could_mean_a_setting():
    paths = ["arguments.lr", "arguments.seed", "arguments.threads", "threads"]
    parameters = read_parameters({"parameters": dict.fromkeys(paths, 1)})
    assert list(parameters) == ["lr", "arguments.seed", "arguments.threads", "threads"]
