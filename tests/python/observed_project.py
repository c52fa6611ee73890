"""A user's project, whose main is packed and opened in forks of this process. That saves their imports."""

import dataclasses
import gc
import io
import json
import multiprocessing
import os
import pathlib
import sys
import textwrap
import types
from concurrent.futures import ProcessPoolExecutor

import stand_in
import torch
from divco._bundle import bundle, packing
from divco._child.process import generators
from divco._child.worker import Worker

HEAD = """
import json, os, pathlib, divco, torch
from torch import nn

class Rows(torch.utils.data.Dataset):
    def __init__(self, count=64, root=None, options=None):
        self.count, self.root, self.options = count, root, options
    def __len__(self):
        return self.count
    def __getitem__(self, index):
        path = f"{self.root}/{index}.txt"
        return {"x": torch.full((4,), float(open(path).read() if self.root else index)), "path": path}

def main(size="a"):
    G = nn.Linear(4, 4)
    lr = 0.1
    CONSTRUCT
    optimizer = torch.optim.SGD(G.parameters(), lr)
    def fit(batch, step):
        output = G(batch["x"])
        loss = (LOSS).mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        AFTER
        return loss
    def validate():
        return {"error": G(torch.ones(1, 4)).abs().mean()}
    return divco.Loop(fit, DATA, validate=validate)
"""


def write_step(top="", construct="pass", data="divco.Data(Rows())", loss="output.square()", after="pass"):
    """Returns a file's text with the function main. `top` follows it, and `after` ends each step."""
    text = HEAD
    for place, part in {"CONSTRUCT": construct, "DATA": data, "LOSS": loss, "AFTER": after}.items():
        text = text.replace(place, part)
    return text + textwrap.dedent(top)


@dataclasses.dataclass
class Seen:
    """A child's answers: the observations by name, the files and variables that it has read, and `G.value`."""

    values: dict
    reads: dict
    attribute: object

    def list_differences(self, other):
        names = {name for name in self.values | other.values if self.values.get(name) != other.values.get(name)}
        digests = {
            name: {self.reads[name]["digest"], read["digest"]}
            for name, read in other.reads.items()
            if name in self.reads
        }
        return names | {name for name, pair in digests.items() if len(pair - {"written"}) == 2}


class Project:
    def __init__(self, top):
        self.folder = top / "project"
        self.refusals = {}
        self.variables = {}
        self.write("train.py", "from model import *\n")

    def write(self, name, content):
        file = pathlib.Path(os.path.normpath(self.folder / name))
        file.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, str):
            file.write_text(content)
        else:
            torch.save(content, file)
        os.utime(file, (1, 1))  # a child takes a new module for one that a library has generated

    def write_rows(self, folder):
        for index in range(200):
            self.write(f"{folder}/{index}.txt", str(index))

    def edit(self, name, old, new):
        file = self.folder / name
        assert old in file.read_text()
        self.write(name, file.read_text().replace(old, new))

    def move(self):
        self.folder = self.folder.rename(self.folder.with_name("moved"))

    def pack(self, **request):
        """Runs train.py, and packs its variables main and rows."""
        return self._fork(self._pack, request)

    def open(self, packed, known=None, **arguments):
        """Opens and rehearses a bundle, as a trial does after one that has seen `known`."""
        return self._fork(self._open, packed, list(known.reads.values()) if known else [], arguments)

    def observe(self, **arguments):
        return self.open(self.pack(), **arguments)

    def _fork(self, function, *arguments):
        import torch._dynamo  # noqa: F401 - every optimizer imports it

        with ProcessPoolExecutor(1, multiprocessing.get_context("fork"), self._enter) as pool:
            return pool.submit(function, *arguments).result()

    def _enter(self):
        gc.disable()
        torch.set_num_threads(1)
        os.environ.update(self.variables)
        sys.dont_write_bytecode = True

    def _pack(self, request):
        os.chdir(self.folder)
        sys.path[:0] = [str(self.folder), os.path.abspath("../site-packages"), os.path.abspath("../src")]
        script = sys.modules["__main__"] = types.ModuleType("__main__")
        script.__file__ = os.path.abspath("train.py")
        script.pack = lambda: packing.pack(packing.Request(script.main, vars(script).get("rows"), **request))
        exec(compile(pathlib.Path("train.py").read_text() + "\npacked = pack()", script.__file__, "exec"), vars(script))
        return script.packed

    def _open(self, packed, known, arguments):
        source = bundle.load(io.BytesIO(read_bundle(packed)))
        open_step = Worker.open

        def open_bundle(worker, **fields):
            worker._load_bundle = lambda _: source
            worker.expect(reads=known, results=f"{self.folder}/results/sweep", refusals=self.refusals)
            return open_step(worker, **fields | {"arguments": arguments})

        generators._search_modules = list  # it would take much of the time
        Worker.open = open_bundle
        trial = stand_in.Trial(create=None)
        worker = trial.worker
        items = json.loads(source._archive.read(bundle.DESCRIPTION))["observations"] + worker.observe()["items"]
        values = {item["name"]: item["value"] for item in items}
        values |= {"weights": worker.checksum_tensors(), "proof": trial.probed["proof"]}
        reads = {read["name"]: read for read in worker.list_reads() if read["kind"] != "declared"}  # as ListOfTrial
        return Seen(values, reads, getattr(worker.step.module.G, "value", None))


def read_bundle(packed):
    return pathlib.Path(os.environ["DIVCO_TRUSTED_CODE"], f"{packed.value.rpartition(':')[2]}.zip").read_bytes()
