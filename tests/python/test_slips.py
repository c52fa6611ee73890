"""A slip in divco.run gets advice about that call and about main, before the program starts."""

import argparse
import inspect
import json
import pathlib
import re

import divco
import pytest
from assertions import assert_mentions
from divco._bundle import bundle
from divco._client import slips
from divco._core.errors import format_traceback

RANGE = divco.log_uniform(1e-4, 0.1)


def main(lr=0.1, width=4):
    raise AssertionError("only a worker calls main")


def main_with_config(config):
    raise AssertionError("only a worker calls main")


SLIPS = [
    ({"n_trials": 3}, ["n_trials: ", "use trials="]),
    ({"direction": "minimize"}, ["goal="]),
    ({"sampler": object()}, ["method="]),
    ({"pruner": object()}, ["early_terminate="]),
    ({"timeout": 60}, ["limits="]),
    ({"study_name": "first"}, ["name="]),
    ({"max_epochs": 2}, ["use epochs="]),
    ({"accelerator": "gpu"}, ["devices="]),
    ({"devices": 2}, ["cuda:0,1", "2", "shards="]),
    ({"precision": "16-mixed"}, ["16-mixed", "autocast"]),
    ({"callbacks": []}, ["callback="]),
    ({"gradient_clip_val": 1}, ["clip_grad_norm_"]),
    ({"param_space": {}}, ["parameters="]),
    ({"num_samples": 3}, ["use trials="]),
    ({"config": {"lr": 1}}, ["arguments=", "parameters="]),
    ({"epoch": 2}, ["did you mean epochs="]),
    ({"widht": 2}, ["did you mean width="]),
    ({"learning_rate": 0.1}, ["divco.run", "main", "lr, width"]),
    ({"optimizer": {"lr": 0.1}}, ["main", "lr, width"]),
    ({"tau": 1}, ["tau: ", "main", "lr, width"]),
    ({"validate": main}, ["divco.Loop", "validate="]),
    ({"metrics": ["accuracy"]}, ["validate=", "goal="]),
    ({"shards": 4}, ['{"data": 4}']),
    ({"shards": {"gpus": 2}}, ["'gpus'", 'shards={"data": 2}', "devices="]),
    ({"lr": 0.1, "parameters": {"lr": RANGE}}, ["lr: ", "by lr= and by parameters="]),
    ({"arguments": {"lr": 0.1}, "parameters": {"lr": RANGE}}, ["lr: ", "by arguments= and by parameters="]),
    ({"lr": 0.1, "arguments": {"lr": 0.2}}, ["lr: ", "by lr= and by arguments="]),
    ({"parameters": ["lr"]}, ["dictionary", "['lr']"]),
    ({"parameters": {"learning_rate": [1, 2]}}, ["parameters.learning_rate: ", "main", "lr, width"]),
    ({"parameters": {"optimizer.lr": [1, 2]}}, ["main", "did you mean lr?"]),
    ({"parameters": {"lr": 0.1}}, ["log_uniform", 'arguments={"lr": 0.1}']),
    ({"parameters": {"lr": []}}, ["a list of values", "[]"]),
    ({"parameters": {"lr": {"grid_search": [1, 2]}}}, ["a list of values", "grid_search"]),
    ({"parameters": {"lr": lambda trial: 1}}, ["divco.log_uniform"]),
    ({"parameters": {"lr": RANGE}, "method": "grid"}, ["grid", "list"]),
    ({"goal": "error"}, ['goal={"error": "minimize"}']),
    ({"goal": "minimize"}, ["name of a value"]),
    ({"goal": {"name": "error", "goal": "minimize"}}, ['{"val_loss": "minimize"}']),
    ({"goal": {"error": "min"}}, ['"minimize"', "'min'"]),
    ({"n_trials": 3, "parameters": {"depth": [1]}}, ["n_trials: ", "parameters.depth: "]),
]


class Started(Exception):
    """Ends a call where it would start the program. Its arguments are the program's."""


@pytest.fixture(autouse=True)
def no_program(monkeypatch):
    def execute(*words, **_):
        raise Started(*words)

    monkeypatch.setattr("divco._client.sweep.execute", execute)


@pytest.mark.parametrize(("keywords", "words"), SLIPS, ids=[" ".join(keywords) for keywords, _ in SLIPS])
def test_a_slip_gets_advice_about_the_call(keywords, words):
    with pytest.raises(divco.InputError) as refusal:
        divco.run(main, **keywords)
    assert_mentions(refusal.value, *words)
    assert not re.search(r"built-in|sweep file|trial\.|arguments\.|divco explain", str(refusal.value))


def test_the_result_of_main_is_refused():
    loop = divco.Loop(lambda batch: None, [1, 2])
    with pytest.raises(divco.InputError, match=r"write divco.run\(main\), without calling it$"):
        divco.run(loop, lr=0.1)


def test_an_exception_of_main_names_its_arguments():
    with pytest.raises(AssertionError) as failure:
        bundle.construct(main, {"width": 14.5}, "main")
    assert format_traceback(failure.value).endswith("divco called main with width=14.5")


def test_a_built_in_task_gets_the_hints_too():
    with pytest.raises(divco.InputError, match="use trials="):
        divco.run(data=".", n_trials=3, tau=1)


@pytest.mark.parametrize(
    "keywords",
    [
        {
            "lr": 0.5,
            "arguments": {"width": 2},
            "epochs": 2,
            "shards": {"data": 2},
            "evaluation": None,
            "checkpoint.every": 2,
        },
        {"parameters": {"lr": RANGE, "width": range(1, 3), "seed": {"values": [1, 2]}, "tau": None}},
        {"goal": ["recent_loss", {"error": "maximize"}]},
    ],
)
def test_a_right_call_reaches_the_program(keywords):
    with pytest.raises(Started):
        divco.run(main, **keywords)


def test_an_argument_of_main_wins_over_the_keyword_of_another_tool():
    with pytest.raises(Started):
        divco.run(lambda num_samples=1: None, num_samples=3)


def test_a_setting_and_an_argument_of_main_may_have_one_name():
    with pytest.raises(Started):
        divco.run(lambda epochs=1: None, epochs=3, arguments={"epochs": 3})


@pytest.mark.parametrize(
    "call", [{"module": "train.py:main"}, {"module": main_with_config, "arguments": argparse.Namespace(lr=1)}]
)
def test_a_worker_judges_the_names_that_only_it_knows(call):
    with pytest.raises(Started) as started:
        divco.run(**call, depth=2, epochs=1, parameters={"rate": [1], "seed": [2]})
    assert {"arguments.depth=2", "epochs=1", 'parameters={"arguments.rate": [1], "seed": [2]}'} <= {*started.value.args}


def test_each_field_of_a_sweep_is_a_keyword_for_a_loop():
    schema = json.loads((pathlib.Path(__file__).parents[2] / "examples/sweep.schema.json").read_text())
    fields = schema["properties"]["spec"]["properties"]
    assert fields.keys() - {*inspect.signature(divco.run).parameters, *slips.LOOP_SETTINGS} == {"trial"}
    assert {*slips.LOOP_SETTINGS} - {*fields, *fields["trial"]["properties"]} == {"note", "tags"}


def test_the_program_s_errors_name_the_keywords_unless_a_file_has_the_field():
    fields = ["trial.epochs", "limits.max_trials", "parameters.arguments.lr.min", "metadata.name"]
    shown = [str(divco.Message("error", "wrong", field)) for field in fields]
    assert shown == ["epochs: wrong", "trials: wrong", "parameters.lr.min: wrong", "name: wrong"]
    advice = divco.Message("notice", "remove trial.steps, or set trial.threads: 2 or trial.shards.data: 4")
    assert str(advice) == 'remove steps, or set threads=2 or shards={"data": 4}'
    assert str(divco.Message("error", "wrong", "trial.epochs", "s.yaml", 1, 2)) == "s.yaml:1:2: trial.epochs: wrong"


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("--devices cuda:0,1: no driver; use --devices cpu", 'devices="cuda:0,1": no driver; use devices="cpu"'),
        ("not using --devices cpu:2, because", 'not using devices="cpu:2", because'),
        ("choose GPUs with --devices", "choose GPUs with devices="),
        ("start a server with --devices cpu:4", "start a server with --devices cpu:4"),
    ],
)
def test_the_program_s_advice_names_the_keyword_devices_unless_it_means_a_server(text, shown):
    assert str(divco.Message("error", text)) == shown
