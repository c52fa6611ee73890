"""Tests the packing of scripts, their identity, and what a new process gets from a bundle."""

import argparse
import contextlib
import io
import json
import multiprocessing
import os
import pickle
import re
import shutil
import subprocess
import sys
import textwrap
import types
from concurrent.futures import ProcessPoolExecutor

import pytest
import torch
from divco._bundle.identity import Identity
from divco._bundle.pickling import create_pickler_class

PROJECT = {
    "train.py": """
        import time
        import divco, torch
        from nets import build

        class Rows(torch.utils.data.Dataset):
            root = "rows"
            def __len__(self):
                return 1000
            def __getitem__(self, row):
                return {"x": torch.randn(2)}

        def main(width=2, rate=0.5, betas=(0.5, 0.9)):
            G = build("wide", width)
            given = (width, rate, betas)
            began = time.time()
            base = float(open("base.txt").read())
            def fit(batch):
                from extras.late import scale
                return G(batch["x"]) * scale() * base, given, began
            return divco.Loop(fit, Rows())

        if __name__ == "__main__":
            import plots
        """,
    "nets/__init__.py": """
        import importlib, os
        FOUND = {name[:-3] for name in os.listdir(os.path.dirname(__file__)) if name.endswith(".py")}
        def build(name, width):
            assert name in FOUND
            return importlib.import_module(f"nets.{name}").create(width)
        """,
    "nets/wide.py": "import torch\ndef create(width):\n    return torch.nn.Linear(2, width)\n",
    "nets/deep.py": "DEPTH = 9\n",
    "extras/late.py": "def scale():\n    return 3\n",
    "plots.py": "COLOUR = 1\n",
    "base.txt": "1",
}

CELL = """
import random, sys, divco, torch
from torch import nn
from extras import late
SCALE = 0.5
KINDS = {"a", "b", "c", "d"}

class Rows(torch.utils.data.Dataset):
    def __init__(self):
        self.values = torch.randn(480, 2)
        self.cache = {}
    def __len__(self):
        return 480
    def __getitem__(self, row):
        return self.cache.setdefault(row, self.values[row]) * random.uniform(0.9, 1)

class Network(nn.Module):
    def __init__(self):
        super().__init__()
        self.G = nn.utils.parametrizations.spectral_norm(nn.Linear(2, 2))
        self.frozen = nn.Linear(2, 2).requires_grad_(False)
        self.frozen.register_forward_hook(lambda layer, inputs, output: output * len(KINDS))
    @torch.enable_grad()
    def fit(self, batch):
        return self.G(self.frozen(batch)) * SCALE * late.scale()

def main():
    return divco.Loop(network.fit)

torch.manual_seed(0)
network, rows = Network(), Rows()
"""

KERNEL = """
import json, linecache, os, sys, torch
from divco._bundle import packing

found = {}
for name, (old, new) in json.loads(sys.argv[2]).items():
    text = sys.argv[1].replace(old, new)
    file = f"<cell {os.getpid()} {name}>"
    linecache.cache[file] = (len(text), None, text.splitlines(True), file)
    exec(compile(text, file, "exec"))
    state = torch.get_rng_state()
    packed = packing.pack(packing.Request(main, data=rows))
    assert torch.equal(state, torch.get_rng_state()) and not rows.cache
    assert packing.pack(packing.Request(main, data=rows)).value == packed.value
    found[name] = packed.value
found["loss"] = network.eval().fit(torch.ones(2)).tolist()
print(json.dumps(found))
"""

HOOKED = """
import json, divco, torch
from divco._bundle.packing import Request, StepError, pack

def main():
    return divco.Loop(network.forward)

refusals = []
for method in ("register_hook", "register_post_accumulate_grad_hook"):
    network = torch.nn.Linear(1, 1)
    getattr(network.weight, method)(lambda _: None)
    try:
        pack(Request(main))
    except StepError as error:
        refusals.append(str(error))
print(json.dumps(refusals))
"""

CACHING = """
import functools, json, typing, divco, torch
from divco._bundle.packing import Request, StepError, pack

@functools.cache
def factorial(n):
    return n * factorial(n - 1) if n else 1

class Network(torch.nn.Module):
    function = staticmethod(factorial)
    @functools.lru_cache(maxsize=3, typed=True)
    def scale(self, n):
        return 2 * factorial(n)

class Sentinel:
    def __reduce__(self):
        return "ABSENT"

ABSENT = Sentinel()
Width = typing.NewType("Width", int)
network = Network()
network.scale(9)

def main():
    return divco.Loop(network.forward)

value = pack(Request(main)).value
refusals = []
for network.named in (ABSENT, Width):
    try:
        pack(Request(main))
    except StepError as error:
        refusals.append(str(error))
print(json.dumps({"value": value, "refusals": refusals}))
"""

PICKLING = """
import json, pickle, divco, torch
from divco._bundle.packing import Request, pack
from divco._client.local_worker import LocalWorker

class Corpus:
    pass

def tokenize():
    pass

def main():
    corpus, function = pickle.loads(pickle.dumps((Corpus(), tokenize)))
    assert (type(corpus), function) == (Corpus, tokenize)
    return divco.Loop(lambda batch: None)

own = Corpus
digest = pack(Request(main)).value.rpartition(":")[2]
worker = LocalWorker()
with worker.cleanup, open(f"../steps/{digest}.zip", "rb") as file:
    worker._load_bundle(file.fileno()).create({})
print(json.dumps(pickle.loads(pickle.dumps(own)) is Corpus is own))
"""

SETTINGS = """
import types
SCALE = 1
UNUSED = 1
OPTIONS = types.SimpleNamespace(rates={"G": 0.1})
def activate(x):
    return x
class Sizes:
    width = 2
"""

ASSIGNING = """
import json, os, sys, divco, torch, settings
from divco._bundle.packing import Request, pack

def main():
    factor = settings.activate(settings.SCALE * settings.OPTIONS.rates["G"] * settings.Sizes.width)
    return divco.Loop(lambda batch: factor * batch)

def halve(x):
    return x / 2

exec(sys.argv[1])
print(json.dumps(vars(pack(Request(main)))))
"""


def run_script(code, arguments, folder):
    """Returns what the code prints."""
    torch.set_num_threads(1)
    os.chdir(folder)
    sys.path.insert(0, "")
    sys.argv[:] = ["-c", *map(str, arguments)]
    script = sys.modules["__main__"] = types.ModuleType("__main__")
    with contextlib.redirect_stdout(io.StringIO()) as output:
        exec(code, vars(script))
    return output.getvalue()


def test_a_parser_from_the_top_of_a_script_still_leaves_out_what_it_suppresses():
    parser = argparse.ArgumentParser(argument_default=argparse.SUPPRESS)
    parser.add_argument("--width")
    file = io.BytesIO()
    create_pickler_class()(file).dump(parser)
    sent = pickle.loads(file.getvalue())
    sent.add_argument("--depth")
    assert vars(sent.parse_args([])) == {}


class InProject:
    @pytest.fixture(autouse=True)
    def written_project(self, folder):
        self.root = folder
        self.project = self.root / "project"
        for name, text in PROJECT.items():
            (self.project / name).parent.mkdir(parents=True, exist_ok=True)
            (self.project / name).write_text(textwrap.dedent(text))

    def python(self, *arguments, folder=None, input=None, **variables):
        command = [sys.executable, *arguments]
        ended = subprocess.run(
            command, cwd=folder or self.project, env=os.environ | variables, input=input, capture_output=True, text=True
        )
        assert ended.returncode == 0, ended.stderr
        return json.loads(ended.stdout)

    def fork(self, code, *arguments, folder=None):
        """Like `python` with -c, but in a fork of this process, which saves the import of PyTorch."""
        with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
            return json.loads(pool.submit(run_script, code, arguments, folder or self.project).result())

    def pack(self):
        code = (
            "import json, sys; from divco._bundle import packing\n"
            "json.dump(packing.pack_alone(packing.Request(sys.argv[1])), sys.stdout)"
        )
        return self.python("-P", "-c", code, f"{self.project}/train.py:main")

    def edit(self, name, old, new):
        file = self.project / name
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def open(self, value, code):
        """Runs code in a new process, in another folder, with the variable `bundle`. Returns its variable `result`."""
        file = self.root / f"steps/{value.rpartition(':')[2]}.zip"
        start = (
            "import importlib, inspect, json, sys, torch\n"
            "from divco._bundle import bundle; from divco._core import errors\n"
            "bundle = bundle.load(open(sys.argv[1], 'rb'))\n"
            "def refusal(call):\n"
            "    try: call()\n"
            "    except errors.StepError as error: return str(error)\n"
        )
        return self.fork(f"{start}{textwrap.dedent(code)}\nprint(json.dumps(result))", file, folder=self.root)


@pytest.mark.slow
class TestFiles(InProject):
    def test_a_child_runs_the_packed_text_and_no_other_own_file(self):
        packed = self.pack()
        self.edit("extras/late.py", "3", "4")
        (self.project / "train.py").unlink()
        os.utime(self.project / "plots.py", (0, 0))
        result = self.open(
            packed["value"],
            """
            loop = bundle.create({"width": 3, "rate": {"float": "1.0"}, "betas": {"tuple": [0, 0.9]}})
            from extras import late
            import nets.deep
            result = [repr(loop.given), late.scale(), inspect.getsource(late.scale), late.__file__, bundle.data]
            result += [refusal(lambda: importlib.import_module("plots")), refusal(lambda: bundle.create({"depth": 1}))]
            """,
        )
        assert ["(3, 1.0, (0, 0.9))", 3, PROJECT["extras/late.py"], f"{self.project}/extras/late.py", None] == result[
            :5
        ]
        assert re.search("plots.py.*import statement", result[5])
        assert re.search("arguments.depth.*width, rate, betas", result[6])

    def test_a_machine_without_the_folder_gets_a_copy(self):
        self.edit("train.py", 'open("base.txt").read()', "1")
        packed = self.pack()
        shutil.rmtree(self.project)
        code = 'result = list(bundle.create({"width": 5}).fit({"x": torch.ones(2)})[0].shape)'
        assert self.open(packed["value"], code) == [5]

    def test_code_counts_but_comments_and_unused_files_do_not(self):
        first = self.pack()
        self.edit("train.py", "import time", "# why\n\nimport time")
        self.edit("plots.py", "1", "2")
        assert self.pack() == first

        self.edit("extras/late.py", "3", "4")
        assert self.pack() != first

    def test_an_error_starts_at_the_users_line(self):
        self.edit("nets/__init__.py", "listdir", "listing")
        assert re.search(r'(?s)\ATraceback[^\n]*\n  File "[^"]*train.py".*__init__.py.*listing', self.pack()["error"])


class TestNotebooks(InProject):
    def test_the_order_of_a_set_of_decorated_classes_does_not_count(self):
        """StyleGAN2-ADA keeps such a set, and its order depends on addresses."""

        def describe(*order):
            bases = [type(name, (), {}) for name in "AB"]
            places = type("Places", (type,), {"__hash__": lambda kind: order[bases.index(kind.__base__)]})
            identity = Identity()
            identity.add("classes", {places("Decorator", (base,), {}) for base in bases})
            return identity.parts

        assert describe(0, 1) == describe(1, 0)

    @pytest.mark.parametrize(
        "edited", ["def main(x=1): return x.cos()", "def main(x=2): return x.sin()"], ids=["a name", "a default"]
    )
    def test_each_part_of_a_function_counts(self, edited):
        def describe(code):
            variables = {"__name__": "__main__"}
            exec(code, variables)
            identity = Identity()
            identity.add("step", variables["main"])
            return identity.parts

        original = "def main(x=1): return x.sin()"
        assert describe(original) == describe(original) != describe(edited)

    def test_the_indices_of_a_subset_count(self):
        def describe(*indices):
            identity = Identity()
            identity.add_data(torch.utils.data.Subset([0.5, 1.5, 2.5], indices))
            return identity.parts

        assert describe(0, 1) == describe(0, 1) != describe(0, 2)

    def test_a_child_imports_the_submodule_that_an_inner_function_names(self):
        script = {"__name__": "__main__"}
        exec("import xml.dom.minidom\ndef main():\n    return lambda: xml.dom.minidom.Document()", script)
        file = io.BytesIO()
        create_pickler_class()(file).dump(script["main"])
        code = "import pickle, sys; pickle.loads(bytes.fromhex(sys.argv[1]))()(); print('true')"
        assert self.python("-c", code, file.getvalue().hex())

    def test_a_network_never_loses_a_hook(self):
        assert ["would lose its gradient hook" in refusal for refusal in self.fork(HOOKED)] == [True, True]

    def test_a_scripts_cached_functions_arrive_empty_and_other_bare_names_are_refused(self):
        packed = self.fork(CACHING)
        code = """
            network = bundle.create({}).self
            result = [network.scale(4), network.function.cache_info().currsize, network.scale.cache_parameters()]
            """
        assert self.open(packed["value"], code) == [48, 5, {"maxsize": 3, "typed": True}]
        assert [refusal.partition(",")[0] for refusal in packed["refusals"]] == ["ABSENT", "Width"]

    def test_a_setup_that_runs_in_the_scripts_own_process_may_pickle_its_classes_and_functions(self):
        assert self.fork(PICKLING)

    def test_a_value_that_the_caller_assigns_in_an_own_module_is_named(self):
        (self.project / "settings.py").write_text(SETTINGS)

        def list_warnings(assignments):
            packed = self.fork(ASSIGNING, assignments)
            return self.open(packed["value"], "bundle.create({}); result = bundle.list_warnings()")

        assert list_warnings("settings.UNUSED = 2") == []
        [warning] = list_warnings("settings.SCALE = 5; settings.OPTIONS.rates['G'] = 0.2; settings.activate = halve")
        assert "settings.SCALE is 5 in your process, but 1 in the workers" in warning
        assert "settings.OPTIONS.rates['G'] is 0.2" in warning
        assert "settings.activate is __main__.halve" in warning
        assert "settings.Sizes.width is 3" in list_warnings("settings.Sizes.width = 3")[0]

    @pytest.mark.slow
    def test_two_kernels_agree_and_every_edit_counts(self):
        same = {"none": ["", ""], "a comment": ["SCALE = 0.5", "# why\nSCALE = 0.5"]}
        edits = {
            "a global": ["SCALE = 0.5", "SCALE = 0.6"],
            "a hook": ["output * len", "output + len"],
            "an augmentation": ["0.9, 1", "0.8, 1"],
            "a frozen weight": ["Network(), Rows()", "Network(), Rows(); network.frozen.bias.data[1] += 1"],
            "one row": ["Network(), Rows()", "Network(), Rows(); rows.values[7] = 0"],
            "the mode": ["Network(), Rows()", "Network(), Rows(); network.frozen.eval()"],
        }
        first = self.python("-c", KERNEL, CELL, json.dumps({"none": ["", ""]}), PYTHONHASHSEED="1")
        second = self.python("-c", KERNEL, CELL, json.dumps(edits | same), PYTHONHASHSEED="2")
        assert [first["none"]] * 2 == [second[name] for name in same]
        assert len(edits) + 1 == len({second[name] for name in [*edits, "none"]})

        self.edit("extras/late.py", "3", "4")
        result = self.open(
            first["none"],
            """
            network = bundle.create({}).self.eval()
            result = [network.fit(torch.ones(2)).tolist(), len(bundle.data), inspect.getsource(network.fit)]
            """,
        )
        assert [first["loss"], 480] == result[:2]
        assert "* SCALE *" in result[2]
