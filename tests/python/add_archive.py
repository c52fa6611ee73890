"""Writes an archive of all that a user of one build has stored. tests/earlier-build/add runs this file.

An archive has:

    project         the user's code and images, and the results of divco.run without a cluster
    results         a cluster's sweeps and records; each unfinished NAME has a finished twin NAME-whole
    downloads       a sweep of the cluster
    exports         the exports of some finished sweeps
    generated       the images of the finished built-in tasks
    cache           the packs of the images
    tokens          the cluster's token file
    home, steps     the user's keys, and the code that the user trusts
    expected.json   the calls, and what the build has said about their sweeps
"""

import hashlib
import json
import math
import os
import pathlib
import shutil
import sys
import tarfile
from unittest import mock

import earlier_build
import workspace
from divco._program import Json
from earlier_build import INTERRUPTED_AT, LOCAL, STEPS, ask, call, serve
from PIL import Image, ImageDraw, ImageFilter

BUILT_IN = ["classes", "pairs", "domains"]
LOOPS = ["namespace", "command-line", "lightning", "validating", "shards", "stream", "no-goal"]
EXPORTED = [*BUILT_IN, "namespace", "lightning"]
STOPPING = {"DIVCO_SERVER_STOP_AFTER_STEP": str(INTERRUPTED_AT)}
LEFT_OUT = ["ready", "calls.json", "answers.json", "__pycache__"]


def draw(shape: str, number: int) -> Image.Image:
    image = Image.new("RGB", (32, 32), (20, 30, 40 + number))
    x, y = (round(16 + 7 * math.sin(factor * number)) for factor in (1, 1.7))
    colour = (255 - 3 * number, 90 + 2 * number, 37 * number % 256)
    getattr(ImageDraw.Draw(image), shape)((x - 7, y - 7, x + 7, y + 7), colour)
    return image


def write_images() -> None:
    """Only the classes have enough images for a suggested validation set, and only the domains have their own."""
    images = {}
    for shape, domain in (("ellipse", "A"), ("rectangle", "B")):
        images |= {f"classes/{shape}/{number}.png": draw(shape, number) for number in range(55)}
        images |= {f"domains/train{domain}/{number}.jpg": draw(shape, number) for number in range(8)}
        images |= {f"domains/test{domain}/{number}.jpg": draw(shape, number) for number in range(8, 12)}
    for number in range(24):
        images[f"pairs/photos/{number}.png"] = draw("ellipse", number)
        images[f"pairs/edges/{number}.png"] = draw("ellipse", number).filter(ImageFilter.FIND_EDGES)
    for name, image in images.items():
        path = pathlib.Path("project", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        image.save(path)


def submit(kinds: list[str], suffix: str, server: str) -> dict[str, Json]:
    """Trains sweeps until they end. Returns the call and the recorded sweep of each, by its name."""
    calls = [{"kind": kind, "name": kind + suffix} for kind in kinds]
    answers = earlier_build.run_script([one | {"server": server, "wait": False} for one in calls])
    assert all("id" in answer for answer in answers), answers
    for answer in answers:
        earlier_build.wait_for_sweep(answer["id"])
    return {one["name"]: {"call": one, "sweep": ask("get", answer["id"])} for one, answer in zip(calls, answers)}


def train_here(kind: str, name: str, **keywords: object) -> dict[str, Json]:
    """Like `submit`, for one sweep without a cluster."""
    given = {"kind": kind, "name": name, "devices": "cpu:1"}
    [answer] = earlier_build.run_script([given | keywords])
    assert "id" in answer, answer
    return {name: {"call": given, "sweep": ask("get", answer["id"], f"--results={LOCAL}")}}


def train_without_cluster() -> dict[str, Json]:
    train_here("noisy", "readme", steps=4)
    sweeps = train_here("noisy", "readme", resume=True)  # leaves a snapshot
    sweeps |= train_here("photos", "photos-whole")
    with mock.patch.dict(os.environ, STOPPING):
        return sweeps | train_here("photos", "photos") | train_here("noisy", "noisy")


def train_on_cluster() -> dict[str, Json]:
    with serve("--tokens=tokens", "--devices=cpu:1") as server:
        sweeps = submit([*BUILT_IN, *LOOPS], "-whole", server) | submit(["search"], "", server)
        assert all(one["sweep"]["status"]["state"] == "STATE_SUCCEEDED" for one in sweeps.values()), sweeps
        assert any(trial["step"] < STEPS for trial in sweeps["search"]["sweep"]["status"]["trials"])
        ids = {name.removesuffix("-whole"): one["sweep"]["id"] for name, one in sweeps.items()}
        call("download", ids["pairs"], "--to=downloads")
        for kind in EXPORTED:
            call("export", f"{ids[kind]}/0@{STEPS}", f"--output-dir=exports/{kind}")
        for kind in BUILT_IN:
            earlier_build.generate(ids[kind], f"generated/{kind}")

    with serve("--tokens=tokens", "--devices=cpu:1", **STOPPING) as server:
        stopped = submit([*BUILT_IN, *LOOPS], "", server)
        assert all(one["sweep"]["status"]["trials"][0]["step"] == INTERRUPTED_AT for one in stopped.values()), stopped

    # Without devices, the records say that the sweeps are running, but nothing trains.
    with serve("--tokens=tokens", "--devices=cpu:0"):
        for one in stopped.values():
            call("resume", one["sweep"]["id"])
    return sweeps | stopped


def write_archive() -> None:
    path = earlier_build.FOLDER / f"{len(earlier_build.list_archives()) + 1:03}.tar.xz"
    with tarfile.open(path, "x:xz", preset=9) as archive:
        for name in sorted(os.listdir()):
            archive.add(name, filter=clean)
    with earlier_build.CHECKSUMS.open("a") as checksums:
        print(f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}", file=checksums)
    print(f"wrote {path}: {path.stat().st_size // 1000} kB")


def clean(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Leaves out the owner of a file, and the files of this script."""
    if os.path.basename(entry.name) in LEFT_OUT:
        return None
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    return entry


def main() -> None:
    os.environ["DIVCO_CPU_INSTRUCTIONS"] = "avx2"  # as in the tests
    with workspace.enter():
        shutil.copytree(earlier_build.FOLDER / "project", "project")
        write_images()
        expected = {
            "viewer_token": call("token", "guest", "--role=viewer").decode().strip(),
            "python": sys.version_info[:2],
            "libraries": earlier_build.identify_libraries(),
        }
        with earlier_build.be_owner():
            expected["sweeps"] = train_without_cluster() | train_on_cluster()
        pathlib.Path("expected.json").write_text(json.dumps(expected, indent=1))
        write_archive()


if __name__ == "__main__":
    main()
