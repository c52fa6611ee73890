"""Writes an archive of all that a user of one build has stored. tests/earlier-build/add runs this file.

An archive has:

    project         the user's code and images, a loop's own files, and the results of divco.run without a cluster
    networks        the build of the user's networks in C#
    results         a cluster's sweeps and records; each unfinished NAME has a finished twin NAME-whole
    downloads       a sweep of the cluster
    exports         the exports of some finished sweeps
    generated       the images of the finished built-in tasks
    cache           the packs of the images
    tokens          the cluster's token file
    home, steps     the user's keys, and the code that the user trusts
    expected.json   the calls, and what the build has said about their sweeps
"""

import argparse
import hashlib
import json
import math
import os
import pathlib
import shutil
import subprocess
import sys
import tarfile
import time
from unittest import mock

import earlier_build
import workspace
from divco._program import Json
from earlier_build import INTERRUPTED_AT, LOCAL, LOCAL_KINDS, OWN_NETWORKS, STEPS, ask, call, serve
from PIL import Image, ImageDraw, ImageFilter

BUILT_IN = ["classes", "pairs", "domains"]
LOOPS = ["namespace", "command-line", "lightning", "validating", "shards", "stream", "no-goal"]
EXPORTED = [*BUILT_IN, "namespace", "lightning"]
STOPPING = {"DIVCO_SERVER_STOP_AFTER_STEP": str(INTERRUPTED_AT)}
LEFT_OUT = ["ready", "calls.json", "answers.json", "__pycache__", "obj"]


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
    save_images(images)


def write_split_images() -> None:
    images = {}
    for shape in ("ellipse", "rectangle"):
        for split, numbers in (("train", range(12)), ("test", range(12, 18))):
            images |= {f"split/{split}/{shape}/{number}.png": draw(shape, number).reduce(2) for number in numbers}
    save_images(images)


def save_images(images: dict[str, Image.Image]) -> None:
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


def describe_local_call(kind: str, name: str) -> Json:
    arguments = {"arguments": {"output": f"outputs/{name}"}} if kind == "files" else {}
    return {"kind": kind, "name": name, "devices": "cpu:1"} | arguments


def train_here(kind: str, name: str, **keywords: object) -> dict[str, Json]:
    """Like `submit`, for one sweep without a cluster."""
    given = describe_local_call(kind, name)
    [answer] = earlier_build.run_script([given | keywords])
    assert "id" in answer, answer
    return {name: {"call": given, "sweep": ask("get", answer["id"], f"--results={LOCAL}")}}


def train_until_killed(name: str) -> dict[str, Json]:
    """Kills the loop that writes files, with its script and its server. So its log is ahead of its checkpoint."""
    given = describe_local_call("files", name)
    log = pathlib.Path("project", given["arguments"]["output"], "log.csv")
    mark = os.path.abspath(name)
    variables = os.environ | {workspace.MARK: mark}
    with subprocess.Popen([sys.executable, "calls.py"], stdin=subprocess.PIPE, cwd="project", env=variables) as script:
        try:
            script.stdin.write(json.dumps([given]).encode())
            script.stdin.close()
            workspace.wait_until(f"{log} has its lines", lambda: count_lines(log) > INTERRUPTED_AT)
            time.sleep(1)  # the step ends, and the next one waits
        finally:
            workspace.wait_until("the script has ended", lambda: workspace.kill_marked(mark) == 0)

    [folder] = pathlib.Path(LOCAL).glob(f"{name}-[0-9a-f]*")
    sweep = ask("get", folder.name, f"--results={LOCAL}")
    assert [path.name[:11] for path in folder.glob("trials/0/checkpoints/step-*")] == ["step-000004"]
    assert count_lines(log) == 1 + INTERRUPTED_AT
    return {name: {"call": given, "sweep": sweep}}


def count_lines(path: pathlib.Path) -> int:
    return path.read_text().count("\n") if path.exists() else 0


def build_networks() -> None:
    options = ["--configuration=Release", "--output=networks", "--disable-build-servers"]
    subprocess.check_call(["dotnet", "build", "project/networks", *options])


def train_local_kinds() -> dict[str, Json]:
    sweeps = {}
    with earlier_build.use_own_networks():
        for kind in LOCAL_KINDS:
            sweeps |= train_here(kind, f"{kind}-whole")
            if kind == "files":
                sweeps |= train_until_killed(kind)
            else:
                with mock.patch.dict(os.environ, STOPPING):
                    sweeps |= train_here(kind, kind)
        for kind in [*OWN_NETWORKS, "test-folder"]:
            sweep = sweeps[f"{kind}-whole"]["sweep"]["id"]
            earlier_build.generate(sweep, f"generated/{kind}", f"--results={LOCAL}")
            if kind in OWN_NETWORKS:
                call("export", f"{sweep}/0@{STEPS}", f"--results={LOCAL}", f"--output-dir=exports/{kind}")
    return sweeps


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
    parser = argparse.ArgumentParser()
    parser.add_argument("--local", action="store_true")
    options = parser.parse_args()

    os.environ["DIVCO_CPU_INSTRUCTIONS"] = "avx2"  # as in the tests
    with workspace.enter():
        shutil.copytree(earlier_build.FOLDER / "project", "project")
        build_networks()
        write_split_images()
        expected = {
            "viewer_token": call("token", "guest", "--role=viewer").decode().strip(),
            "python": sys.version_info[:2],
            "libraries": earlier_build.identify_libraries(),
        }
        with earlier_build.be_owner():
            expected["sweeps"] = train_local_kinds()
            if not options.local:
                write_images()
                expected["sweeps"] |= train_without_cluster() | train_on_cluster()
        pathlib.Path("expected.json").write_text(json.dumps(expected, indent=1))
        write_archive()


if __name__ == "__main__":
    main()
