"""Checks the size, the files and the dependencies of the wheel: contents.py WHEEL"""

import email
import os
import sys
import zipfile

PYPI_LIMIT = 100 * 2**20  # MAX_FILESIZE in PyPI's warehouse/constants.py

wheel = zipfile.ZipFile(sys.argv[1])
size = os.path.getsize(wheel.filename)
names = wheel.namelist()
print(
    f"{os.path.basename(wheel.filename)}: {size / 1e6:.1f} MB, "
    f"{sum(file.file_size for file in wheel.infolist()) / 1e6:.0f} MB unpacked"
)
assert size < PYPI_LIMIT
assert {
    "divco/py.typed",
    "divco/_script/loop.py",
    "divco/program/gpu-kernels.json",
    "divco/program/libcoreclr.so",
    "divco/program/resnet18.weights",
    "divco/program/THIRD-PARTY-NOTICES.txt",
} <= set(names)
assert not [name for name in names if "CodeAnalysis" in name or "libtorch" in name]
metadata = email.message_from_bytes(wheel.read(next(name for name in names if name.endswith(".dist-info/METADATA"))))
assert not [requirement for requirement in metadata.get_all("Requires-Dist") if "torch" in requirement]
