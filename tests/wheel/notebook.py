"""Runs the example in a Jupyter kernel, and checks what it shows and trains.

notebook.py NOTEBOOK PYTORCH_VERSION LIBTORCH_VERSION
"""

import json
import os
import pathlib
import shutil
import sys

import nbclient
import nbformat

CHECK = f"""
from safetensors.torch import load_file

assert torch.__version__.startswith({sys.argv[2]!r}), torch.__version__
assert sweep.state == "succeeded" and list(sweep.trials()["state"]) == ["succeeded"] * 3
assert sweep.best.history()["grey"].dropna().gt(0).all()

# The module now makes the images that divco makes.
sweep.generate("generated", condition="disc", count=2)
latents = load_file("generated/latents.safetensors")["latents"]
with torch.no_grad():
    ours = (G.eval()(latents, torch.zeros(2, dtype=torch.long)) + 1) * 127.5
files = sorted(pathlib.Path("generated").glob("*disc*.png"))
theirs = torch.stack([torch.tensor(np.array(PIL.Image.open(file).convert("L"))) for file in files])
assert theirs.float().std() > 10 and (ours[:, 0] - theirs).abs().max() <= 1
"""

assert os.geteuid() != 0 and not shutil.which("dotnet")
notebook = nbformat.read(sys.argv[1], as_version=4)
nbformat.validate(notebook)
notebook.cells.append(nbformat.v4.new_code_cell(f"import pathlib, PIL.Image\n{CHECK}"))
nbclient.NotebookClient(notebook, timeout=900).execute()

training = next(cell for cell in notebook.cells if cell.cell_type == "code" and "divco.run(" in cell.source)
shown = {kind: content for output in training.outputs for kind, content in output.get("data", {}).items()}
assert shown["text/html"].count("<td>succeeded</td>") == 3 and "image/png" in shown, shown.keys()

manifest = next(pathlib.Path("results").glob("*/trials/0/checkpoints/*/manifest.json"))
hardware = json.loads(manifest.read_text())["hardware_class"]
assert f"libtorch {sys.argv[3]}" in hardware, hardware
print("".join(output.get("text", "") for output in training.outputs), end="")
print(f"exported by PyTorch {sys.argv[2]}, trained on: {hardware}")
