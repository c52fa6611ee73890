"""Tests examples/paper/run: its downloads against a local server, its table, and a tiny run with an interruption."""

import gzip
import hashlib
import http.server
import io
import json
import os
import pathlib
import signal
import subprocess
import sys
import tarfile
import threading
import zipfile

import pytest
from workspace import wait_for_exit, wait_until

PAPER = pathlib.Path(__file__).parents[2] / "examples" / "paper"
sys.path.append(str(PAPER))

import downloads  # noqa: E402
import reproduce  # noqa: E402
import table  # noqa: E402

CONTENT = bytes(range(256)) * 4
SHA256 = hashlib.sha256(CONTENT).hexdigest()


class Site(http.server.BaseHTTPRequestHandler):
    """Serves the server's `content` at every address. Each request takes the next of the server's `faults`."""

    def do_GET(self):
        fault = self.server.faults.pop(0) if self.server.faults else None
        asked = int(self.headers.get("Range", "bytes=0-")[6:-1])
        self.server.starts.append(asked)
        start = 0 if fault == "ignores ranges" else asked
        body = self.server.content[start:]
        if fault == "silent":
            self.rfile.read(1)  # until the client gives up
        elif fault == "missing" or not body:
            self.send_error(404 if fault else 416)
        else:
            self.send_response(206 if start else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body[:100] if fault == "breaks" else body)


@pytest.fixture
def site(monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Site) as server:
        server.content, server.faults, server.starts = CONTENT, [], []
        server.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.shutdown()


def pack_tar(files):
    """A value of None makes a link."""
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content or b"")
            if content is None:
                member.type, member.linkname = tarfile.SYMTYPE, "/etc"
            archive.addfile(member, io.BytesIO(content))
    return gzip.compress(stream.getvalue(), mtime=0)


def pack_zip(files):
    stream = io.BytesIO()
    with zipfile.ZipFile(stream, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED)
    return stream.getvalue()


class TestDownloads:
    @pytest.mark.parametrize(
        ("sha256", "faults", "starts"),
        [
            (SHA256, [], [0]),
            (SHA256, ["breaks", "breaks"], [0, 100, 200]),
            (SHA256, ["breaks", "ignores ranges"], [0, 100]),
            (None, ["breaks"], [0, 0]),
        ],
    )
    def test_a_download_continues_if_it_has_a_checksum_and_happens_once(self, site, folder, sha256, faults, starts):
        site.faults = list(faults)
        for _ in range(2):
            file = downloads.fetch_file(downloads.Download(f"{site.url}/net.pth", sha256), folder / "data")
            assert file.read_bytes() == CONTENT
        assert site.starts == starts
        assert os.listdir("data") == ["net.pth"]

    @pytest.mark.parametrize(("part", "starts"), [(CONTENT, [1024]), (b"wrong", [5, 0])], ids=["whole", "wrong"])
    def test_the_part_of_an_earlier_run_is_checked(self, site, folder, part, starts):
        (folder / "net.pth.part").write_bytes(part)
        assert downloads.fetch_file(downloads.Download(f"{site.url}/net.pth", SHA256), folder).read_bytes() == CONTENT
        assert site.starts == starts

    @pytest.mark.parametrize("fault", ["missing", "silent", "other content", "too large"])
    def test_a_failed_download_leaves_no_file(self, site, folder, monkeypatch, fault):
        site.faults = [fault] * downloads.ATTEMPTS
        site.content = CONTENT[::-1] if fault == "other content" else CONTENT
        monkeypatch.setattr(downloads, "SILENCE_SECONDS", 0.05 if fault == "silent" else 60)
        monkeypatch.setattr(downloads, "MAX_BYTES", 1023 if fault == "too large" else 1024)
        with pytest.raises(downloads.DownloadError, match=site.url):
            downloads.fetch_file(downloads.Download(f"{site.url}/net.pth", SHA256), folder / "data")
        assert os.listdir("data") == []

    def test_a_wrong_file_of_the_user_is_refused_and_kept(self, site, folder):
        (folder / "net.pth").write_bytes(b"mine")
        with pytest.raises(downloads.DownloadError, match=SHA256):
            downloads.fetch_file(downloads.Download(f"{site.url}/net.pth", SHA256), folder)
        assert (folder / "net.pth").read_bytes() == b"mine"

    @pytest.mark.parametrize(("name", "pack"), [("set.tar.gz", pack_tar), ("set.zip", pack_zip)])
    def test_an_archive_becomes_its_folder_which_then_needs_no_archive(self, site, folder, name, pack):
        site.content = pack({"set/train/1.jpg": CONTENT, "other/2.jpg": b"2"})
        download = downloads.Download(f"{site.url}/{name}", None)
        downloads.fetch_folder(download, folder / "data/set")
        os.remove(f"data/{name}")
        downloads.fetch_folder(download, folder / "data/set")
        assert reproduce.list_files(folder / "data") == [folder / "data/set/train/1.jpg"]
        assert (folder / "data/set/train/1.jpg").read_bytes() == CONTENT
        assert site.starts == [0]

    @pytest.mark.parametrize(
        ("name", "content"),
        [
            pytest.param("set.tar.gz", pack_tar({"set/1": b"", "set/../../../out": b""}), id="tar outside"),
            pytest.param("set.zip", pack_zip({"set/1": b"", "../../out": b""}), id="zip outside"),
            pytest.param("set.tar.gz", pack_tar({"set/1": b"", "/proc/self/cwd/data/out": b""}), id="absolute"),
            pytest.param("set.tar.gz", pack_tar({"set/1": b"", "set/link": None}), id="link"),
            pytest.param("set.tar.gz", pack_tar({"set/1": bytes(30_000)}), id="tar too large"),
            pytest.param("set.zip", pack_zip({"set/1": bytes(15_000), "set/2": bytes(15_000)}), id="zip too large"),
            pytest.param("set.zip", pack_zip({f"set/{i}": b"" for i in range(4)}), id="too many"),
            pytest.param("set.tar.gz", pack_tar({"set/1": CONTENT})[:-4], id="cut off"),
            pytest.param("set.zip", pack_zip({"other/1": b""}), id="other folder"),
            pytest.param("set.zip", b"<html>", id="no archive"),
        ],
    )
    def test_a_bad_archive_leaves_nothing(self, site, folder, monkeypatch, name, content):
        site.content = content
        monkeypatch.setattr(downloads, "MAX_BYTES", 25_000)
        monkeypatch.setattr(downloads, "MAX_FILES", 3)
        with pytest.raises(downloads.DownloadError, match=name):
            downloads.fetch_folder(downloads.Download(f"{site.url}/{name}", None), folder / "data/set")
        assert os.listdir("data") == [name]


def read_cells(text):
    """Returns the cells of the only table in a text, by method and column."""
    head, _, *rows = [
        [cell.strip() for cell in line.split("|")[1:-1]] for line in text.splitlines() if line.startswith("|")
    ]
    return {row[0]: dict(zip(head, row)) for row in rows}


class TestTable:
    @pytest.mark.parametrize(
        ("values", "cell"), [([1, 2, 6], "3.00 ± 1.53"), ([4], "4.00"), ([1, None], "no value"), ([], "no value")]
    )
    def test_a_cell_has_the_mean_and_its_standard_error(self, values, cell):
        assert table.format_mean(values, decimals=2) == cell

    @pytest.mark.parametrize(("has_networks", "name"), [(True, "FID ↓"), (False, "Fréchet distance ↓")])
    def test_only_inception_gives_a_column_fid(self, has_networks, name):
        seeds = [{"frechet_distance": 10}, {"frechet_distance": 14}]
        text = table.format_table(table.Table("maps", {"MSGAN": seeds, "DivCo": seeds}, has_networks, [], []))
        cells = read_cells(text)
        assert [cells["MSGAN"][column] for column in ("seeds", name)] == ["2", "12.00 ± 2.00"]
        assert ("LPIPS ↑" in cells["DivCo"]) == has_networks

    def test_each_direction_has_a_table(self):
        sets = [
            {"direction": direction, "figures": {metric: value}}
            for direction, value in ((None, 2), ("AtoB", 1), ("BtoA", 3))
            for metric in ("ndb", "jsd")
        ]
        assert reproduce.split_directions("x", {"sets": sets, "figures": {"ndb": 2, "jsd": 2}}) == {
            "x AtoB": {"ndb": 1, "jsd": 1},
            "x BtoA": {"ndb": 3, "jsd": 3},
        }

    @pytest.mark.parametrize(
        ("arguments", "files", "deviations"),
        [([], 606, 0), ([], 605, 1), (["--shrink"], 606, 1), (["--default-features"], 606, 1)]
        + [(["--images", "facades=facades"], 606, 1), (["--images", "yosemite=facades"], 606, 0)],
    )
    def test_only_the_whole_experiment_is_comparable(self, folder, arguments, files, deviations):
        (folder / "facades").mkdir()
        for number in range(files):
            (folder / f"facades/{number}.jpg").touch()
        options = reproduce.parse_options(["--data", ".", *arguments])
        assert len(reproduce.list_deviations(reproduce.FACADES, options)) == deviations

    @pytest.mark.parametrize("value", [3.09, 3.21, None])
    def test_a_wrong_known_fid_stops_the_run(self, value):
        assert "3.131" in reproduce.judge_known_fid(3.1309, is_comparable=True)
        assert "3.15" not in reproduce.judge_known_fid(value, is_comparable=False)
        with pytest.raises(RuntimeError, match="3.1508"):
            reproduce.judge_known_fid(value, is_comparable=True)


@pytest.mark.parametrize("change", [None, "program", "DivCo.Tasks.dll", "net", "images/1.jpg", "weights", "options"])
def test_an_evaluation_is_only_kept_for_equal_inputs(folder, monkeypatch, change):
    calls = iter([{"call": 1}, {"call": 2}])
    monkeypatch.setattr(reproduce, "call", lambda *_: next(calls))
    monkeypatch.setattr(reproduce, "find_program", lambda: folder / "program")
    (folder / "images").mkdir()

    def evaluate(changed):
        for name in ("program", "DivCo.Tasks.dll", "net", "images/1.jpg"):
            (folder / name).write_text(str(changed == name))
        evaluator = reproduce.Evaluator(folder / "kept", folder / "images", {"features": folder / "net"})
        trial = {"id": "sweep/0", "step": 1, "checkpoint": {"weights_sha256": str(changed == "weights")}}
        return evaluator.evaluate(trial, folder, str(changed == "options"))["call"]

    assert [evaluate(None), evaluate(change)] == [1, 2 if change else 1]


@pytest.mark.long
@pytest.mark.needs("PIL")
def test_a_shrunk_run_continues_after_an_interruption_and_prints_its_evaluations(folder):
    from PIL import Image

    for split, count in (("train", 8), ("test", 3)):
        (folder / "data/facades" / split).mkdir(parents=True)
        for number in range(count):
            Image.effect_noise((72, 36), 40).convert("RGB").save(f"data/facades/{split}/{number}.jpg")
    command = [PAPER / "run", "facades", "--shrink", "--default-features", "--seeds=1", "--data=data", "--results=out"]
    environment = os.environ | {"DIVCO_PYTHON": sys.executable}

    def read_evaluations():
        return {file: file.stat().st_mtime_ns for file in folder.glob("out/evaluations/*.json")}

    # A test run in the background of a shell inherits an ignored SIGINT.
    first = subprocess.Popen(["env", "--default-signal=INT", *command], env=environment)
    wait_until("a trial is evaluated", lambda: read_evaluations() or first.poll() is not None)
    first.send_signal(signal.SIGINT)
    wait_for_exit(first)
    assert first.returncode == 130
    before = read_evaluations()

    cells = read_cells(subprocess.check_output(command, env=environment, text=True))
    after = read_evaluations()
    assert before.items() < after.items()
    assert len(list(folder.glob("out/shrunk/*/spec.yaml"))) == 2
    assert {method: row["seeds"] for method, row in cells.items()} == {"BicycleGAN": "1", "MSGAN": "1", "DivCo": "1"}
    distances = [json.loads(file.read_text())["figures"]["frechet_distance"] for file in after]
    assert len(set(distances)) == 3
    assert {row["Fréchet distance ↓"] for row in cells.values()} == {f"{distance:.2f}" for distance in distances}
