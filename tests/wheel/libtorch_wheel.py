"""Packs a libtorch as a stand-in for PyTorch's wheel, so that pip needs no index: libtorch_wheel.py LIBTORCH FOLDER"""

import pathlib
import sys
import zipfile

libtorch, folder = map(pathlib.Path, sys.argv[1:])
tag = "cp313-cp313-manylinux_2_28_x86_64"  # as with PyTorch's own wheel, pip only takes it for this Python
with zipfile.ZipFile(folder / f"torch-2.10.0-{tag}.whl", "w") as wheel:
    for library in libtorch.glob("*.so*"):
        wheel.write(library, f"torch/lib/{library.name}")
    wheel.writestr("torch/version.py", "__version__ = '2.10.0+cpu'\n")
    wheel.writestr("torch-2.10.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: torch\nVersion: 2.10.0\n")
    wheel.writestr("torch-2.10.0.dist-info/WHEEL", f"Wheel-Version: 1.0\nRoot-Is-Purelib: false\nTag: {tag}\n")
    wheel.writestr("torch-2.10.0.dist-info/RECORD", "")
