"""Runs the example in a Jupyter kernel, and checks what it shows and trains.

notebook.py NOTEBOOK PYTORCH_VERSION LIBTORCH_VERSION
"""

import json
import os
import pathlib
import re
import shutil
import sys

import nbclient
import nbformat

CHECK = f"""
assert torch.__version__.startswith({sys.argv[2]!r}), torch.__version__
assert sweep.state == "succeeded" and list(sweep.trials()["state"]) == ["succeeded"] * 3
assert sweep.best.history()["grey"].dropna().gt(0).all()

# The loaded loop has the trained weights.
assert not torch.equal(trained.G.embed.weight, sweep.best.load(at_step=0).G.embed.weight) and discs.std() > 0.1

# Only a built-in task needs libtorch.
divco.run(spec=dict(trial=dict(dataset=dict(name="modes"))), name="built-in", steps=2, model=dict(width=2))
"""

assert os.geteuid() != 0
assert not shutil.which("dotnet")
notebook = nbformat.read(sys.argv[1], as_version=4)
nbformat.validate(notebook)
notebook.cells.append(nbformat.v4.new_code_cell(CHECK))
nbclient.NotebookClient(notebook, timeout=900).execute()

training = next(cell for cell in notebook.cells if cell.cell_type == "code" and "divco.run(" in cell.source)
shown = {kind: content for output in training.outputs for kind, content in output.get("data", {}).items()}
assert len(re.findall(r"^ +\d +succeeded", shown["text/html"], re.MULTILINE)) == 3, shown
assert {"image/svg+xml", "image/png"} <= shown.keys(), shown.keys()
assert "login?key" not in nbformat.writes(notebook)

manifest = next(pathlib.Path("results").glob("built-in-*/trials/0/checkpoints/*/manifest.json"))
hardware = json.loads(manifest.read_text())["hardware_class"]
assert f"libtorch {sys.argv[3]}" in hardware, hardware
print("".join(output.get("text", "") for output in training.outputs), end="")
print(f"PyTorch {sys.argv[2]}; the built-in task trained on: {hardware}")
