"""A client of the public API (protos/divco/v1). Needs grpcio and protobuf; data frames need pandas, YAML files need PyYAML."""
import hashlib
import json
import os
import pathlib
import re
import sys
import time
import typing
import unicodedata
import urllib.parse

import grpc
from google.protobuf import json_format

from .v1 import checkpoint_service_pb2 as checkpoints
from .v1 import checkpoint_service_pb2_grpc, cluster_service_pb2, cluster_service_pb2_grpc, sweep_pb2, sweep_service_pb2_grpc
from .v1 import sweep_service_pb2 as sweeps

ENDED = (sweep_pb2.STATE_STOPPED, sweep_pb2.STATE_SUCCEEDED, sweep_pb2.STATE_FAILED)
TIMEOUT = 30  # seconds, for calls with a single answer
SUBMIT_TIMEOUT = 120  # seconds; the server checks the images of a sweep before it answers
PAUSE = 10  # seconds between progress lines
RETRY = 1  # seconds between attempts to reach a server that is down
LISTENS = "0A"  # state of a listening socket in /proc/net/tcp
LAST_SYSTEM_USER = 999


def _state(state):
    return sweep_pb2.State.Name(state)[len("STATE_"):].lower()


def _table(rows, index=None):
    import pandas

    frame = pandas.DataFrame(rows)
    return frame.set_index(index) if index and rows else frame


def _time(stamp):
    return stamp.ToDatetime() if stamp.seconds else None


def _plain(value):
    return getattr(value, value.WhichOneof("kind"))


def _reveal(character):
    """Returns the number and name of a character that is invisible, or looks like a space, a hyphen or a quote. Returns other characters as they are."""
    if character.isascii() or (unicodedata.category(character) not in ("Cf", "Zs", "Pd", "Pi", "Pf") and character != "\u2212"):
        return character
    return f"<U+{ord(character):04X} {unicodedata.name(character, '').lower()}>"


def _key(port):
    """Returns the key that a server on this machine wrote for its own user, or None."""
    home = pathlib.Path(os.environ.get("XDG_DATA_HOME") or pathlib.Path.home() / ".local" / "share")
    folders = [home / "divco"]
    if hasattr(os, "geteuid"):  # not on Windows
        temporary = pathlib.Path(f"/tmp/divco-{os.geteuid()}")
        if temporary.exists() and temporary.lstat().st_uid == os.geteuid():
            folders.append(temporary)
    keys = [folder / "keys" / str(port) for folder in folders]
    found = [key for key in keys if key.exists()]
    return max(found, key=lambda key: key.stat().st_mtime).read_text().strip() if found else None


def _stranger(port, own):
    """Returns the untrusted user who listens on a port of this machine. None if that user is trusted, or if the kernel's table is missing.

    Any user can take the port of a server that has ended, and would receive its secrets. If `own` is true, only this user is trusted, and system users are not.
    """
    users = []
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        try:
            lines = pathlib.Path(table).read_text().splitlines()[1:]
        except OSError:
            continue
        for words in map(str.split, lines):
            if words[1].endswith(f":{port:04X}") and words[3] == LISTENS:
                users.append(int(words[7]))
    return next((user for user in users if user != os.geteuid() and (own or user > LAST_SYSTEM_USER)), None)


class _Details(typing.NamedTuple):
    method: str
    timeout: float
    metadata: list
    credentials: object
    wait_for_ready: bool
    compression: object


class _Bearer(grpc.UnaryUnaryClientInterceptor, grpc.UnaryStreamClientInterceptor):
    """Adds a token to every call to a server on this machine. Checks first who holds the port, because the server may have ended since the last call."""

    def __init__(self, token, port):
        self._token, self._port = token, port

    def _call(self, proceed, details, request):
        token = self._token or _key(self._port)
        if token is None:
            return proceed(details, request)
        stranger = _stranger(self._port, own=self._token is None)
        if stranger is not None:
            raise PermissionError(f"port {self._port} is held by user {stranger}, so the token was not sent; start your own server, or name its address")
        header = ("authorization", f"Bearer {token}")
        metadata = [*(details.metadata or ()), header]
        return proceed(_Details(details.method, details.timeout, metadata, details.credentials, details.wait_for_ready, details.compression), request)

    intercept_unary_unary = intercept_unary_stream = _call


class Client:
    """A connection to any server of a cluster.

    server: http://host:port, https://host:port or host:port. Default: DIVCO_SERVER, or a server on this machine.
    ca, token: certificate file of the authority, and your token. Default: DIVCO_CA and DIVCO_TOKEN. Your own server on this machine needs no token.
    A token is only sent over TLS or on this machine.
    """

    def __init__(self, server=None, ca=None, token=None):
        server = server or os.environ.get("DIVCO_SERVER") or "http://127.0.0.1:7400"
        ca, token = ca or os.environ.get("DIVCO_CA"), token or os.environ.get("DIVCO_TOKEN")
        address = urllib.parse.urlsplit(server if "://" in server else f"{'https' if ca else 'http'}://{server}")
        is_local = address.hostname in ("localhost", "127.0.0.1", "::1")
        options = [("grpc.max_receive_message_length", 512 << 20)]
        if is_local:
            options.append(("grpc.enable_http_proxy", 0))  # a proxy can't reach this machine's loopback, and must not see the token
        if address.scheme == "https":
            credentials = grpc.ssl_channel_credentials(pathlib.Path(ca).read_bytes() if ca else None)
            if token:
                credentials = grpc.composite_channel_credentials(credentials, grpc.access_token_call_credentials(token))
            self._channel = grpc.secure_channel(address.netloc, credentials, options)
        else:
            self._channel = grpc.insecure_channel(address.netloc, options)
            if is_local:
                self._channel = grpc.intercept_channel(self._channel, _Bearer(token, address.port or 80))
        self._sweeps = sweep_service_pb2_grpc.SweepServiceStub(self._channel)
        self._checkpoints = checkpoint_service_pb2_grpc.CheckpointServiceStub(self._channel)

    def submit(self, spec, id=""):
        """Submits a sweep file, or a dictionary with the same content. If the id and the spec are those of an earlier sweep, returns that sweep.

        Raises ValueError if the images are only on this machine. The command `divco submit` sends them, and networks too.
        """
        try:
            message = json_format.ParseDict(_read(spec, self._locate), sweep_pb2.SweepSpec())
        except json_format.ParseError as error:
            raise json_format.ParseError("".join(map(_reveal, str(error)))) from None
        return Sweep(self, self._sweeps.Submit(sweeps.SubmitRequest(spec=message, id=id), timeout=SUBMIT_TIMEOUT).id)

    def sweep(self, id):
        """Returns a sweep that was submitted before."""
        self._sweeps.Get(sweeps.GetSweepRequest(id=id), timeout=TIMEOUT)
        return Sweep(self, id)

    def sweeps(self):
        """Returns a data frame with a row for each sweep."""
        rows, page = [], ""
        while True:
            answer = self._sweeps.List(sweeps.ListSweepsRequest(page_token=page), timeout=TIMEOUT)
            for sweep in answer.sweeps:
                status = sweep.status
                rows.append({"id": sweep.id, "state": _state(status.state), "submitted_at": _time(status.submitted_at), "submitted_by": status.submitted_by, "team": status.team, "best": status.best,
                             "tags": list(sweep.spec.tags), "reason": status.reason})
            page = answer.next_page_token
            if not page:
                return _table(rows, "id")

    def _locate(self, path, folder):
        """Returns the path under which the server finds images. Its address doesn't show whether it shares this disk, so ask it."""
        here = os.path.abspath(folder / path)
        if not os.path.exists(here):
            return path
        stat = os.stat(here)
        times = (f"{time // 10**9}.{time % 10**9}" for time in (stat.st_ctime_ns, stat.st_mtime_ns))
        probe = cluster_service_pb2.FindProbeRequest(path=here, version=f"{stat.st_ino} {stat.st_size} {' '.join(times)}")
        if not cluster_service_pb2_grpc.ClusterServiceStub(self._channel).FindProbe(probe, timeout=TIMEOUT).found:
            raise ValueError(f"dataset.path: the server can't read {here}, and this client can't send images; run 'divco submit FILE --id ID', and then use Client.sweep(ID)")
        return here

    def close(self):
        self._channel.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class Sweep:
    """A sweep of a cluster. Methods take the index of a trial."""

    def __init__(self, client, id):
        self._client, self.id = client, id

    def __repr__(self):
        status = self._get().status
        return f"<{self.id} {_state(status.state)}: {status.reason}>"

    @property
    def state(self):
        """State of the sweep, such as running, stopping, stopped, succeeded or failed."""
        return _state(self._get().status.state)

    @property
    def best(self):
        """Index of the best trial so far, or None."""
        best = self._get().status.best
        return int(best.rsplit("/", 1)[1]) if best else None

    def wait(self, progress=True):
        """Waits until the sweep has ended, and returns its state. Reconnects if the server is down for a while."""
        revision, shown, at, warned = 0, None, 0, {""}
        while True:
            try:
                for seen in self._client._sweeps.Watch(sweeps.WatchSweepRequest(id=self.id, after_revision=revision)):
                    revision = seen.status.revision
                    if progress and (seen.status.reason != shown or time.monotonic() - at > PAUSE):
                        steps = "".join(f"; trial {trial.id.rsplit('/', 1)[1]} at {trial.step}/{trial.steps}" for trial in seen.status.trials if trial.state == sweep_pb2.STATE_RUNNING)
                        print(f"{self.id} {_state(seen.status.state)}: {seen.status.reason}{steps}", file=sys.stderr, flush=True)
                        shown, at = seen.status.reason, time.monotonic()
                    if seen.status.warning not in warned:
                        warned.add(seen.status.warning)
                        print(f"warning: {seen.status.warning}", file=sys.stderr, flush=True)
                    if seen.status.state in ENDED:
                        return _state(seen.status.state)
            except grpc.RpcError as lost:
                if lost.code() != grpc.StatusCode.UNAVAILABLE or revision == 0:
                    raise
                # Don't use wait_for_ready: a waiting call already contains the token, and would send it to any process that takes over the port.
                time.sleep(RETRY)

    def stop(self):
        self._client._sweeps.Stop(sweeps.StopRequest(id=self.id), timeout=TIMEOUT)

    def trials(self):
        """Returns a data frame with a row for each trial: parameters as params.*, the latest metrics as metrics.*, and the sweep's metric as value.

        To find the best trials, sort by rank (1 is the best), not by value: values of different steps can't be compared, and a collapsed trial may have a good one.
        """
        rows, page = [], ""
        while True:
            answer = self._client._sweeps.ListTrials(sweeps.ListTrialsRequest(sweep_id=self.id, page_token=page), timeout=TIMEOUT)
            for trial in answer.trials:
                rows.append({
                    "trial": int(trial.id.rsplit("/", 1)[1]), "state": _state(trial.state), "value": trial.value if trial.HasField("value") else None,
                    "step": trial.step, "steps": trial.steps,
                    **{f"params.{name}": _plain(value) for name, value in sorted(trial.parameters.items())},
                    **{f"metrics.{name}": value for name, value in sorted(trial.metrics.items())},
                    "started_at": _time(trial.started_at), "ended_at": _time(trial.ended_at), "reason": trial.reason,
                    "rank": trial.rank if trial.HasField("rank") else None,
                })
            page = answer.next_page_token
            if not page:
                return _table(rows, "trial")

    def history(self, trial):
        """Returns the reports of a trial as a data frame, with a row for each step and a column for each metric."""
        steps = {}
        for report in self._client._sweeps.History(sweeps.HistoryRequest(trial_id=self._id(trial))):
            steps.setdefault(report.step, {"step": report.step, "at": _time(report.at)}).update(report.metrics)
        return _table([steps[step] for step in sorted(steps)], "step")

    def picture(self, trial, step=None):
        """Returns the sample images of a trial, from its last checkpoint or from the one at `step`. Notebooks display them."""
        name = "" if step is None else f"step-{step:06d}.png"
        chunks = self._client._checkpoints.DownloadSample(checkpoints.DownloadSampleRequest(trial_id=self._id(trial), name=name))
        return Picture(b"".join(chunk.data for chunk in chunks))

    def checkpoints(self, trial):
        """Returns the checkpoints of a trial, oldest first."""
        answer = self._client._checkpoints.List(checkpoints.ListCheckpointsRequest(trial_id=self._id(trial)), timeout=TIMEOUT)
        return [Checkpoint(self._client, one) for one in answer.checkpoints]

    def _id(self, trial):
        return f"{self.id}/{trial}"

    def _get(self):
        return self._client._sweeps.Get(sweeps.GetSweepRequest(id=self.id), timeout=TIMEOUT)


class Checkpoint:
    """A checkpoint of a trial."""

    def __init__(self, client, message):
        self._client, self._message = client, message
        self.name, self.step, self.metrics, self.weights_sha256 = message.name, message.step, dict(message.metrics), message.weights_sha256

    def __repr__(self):
        return f"<{self._message.trial_id} {self.name}>"

    def download(self, folder):
        """Downloads the files, verifies their SHA-256, and returns their paths."""
        folder = pathlib.Path(folder)
        folder.mkdir(parents=True, exist_ok=True)
        digests, expected = {}, {}
        request = checkpoints.DownloadCheckpointRequest(trial_id=self._message.trial_id, name=self.name)
        for chunk in self._client._checkpoints.Download(request):
            path = folder / pathlib.PurePosixPath(chunk.file).name
            with open(path, "ab" if path in digests else "wb") as file:
                file.write(chunk.data)
            digests.setdefault(path, hashlib.sha256()).update(chunk.data)
            expected[path] = chunk.sha256
        damaged = [str(path) for path, digest in digests.items() if digest.hexdigest() != expected[path]]
        if damaged:
            raise IOError(f"download damaged, try again: {', '.join(damaged)}")
        return list(digests)


class Picture:
    """A PNG file in memory."""

    def __init__(self, png):
        self.png = png

    def save(self, path):
        pathlib.Path(path).write_bytes(self.png)

    def _repr_png_(self):
        return self.png


def _read(spec, locate):
    """Returns the fields of a SweepSpec, from a sweep file or a dictionary. The dictionary may have the form of the file or of the message."""
    folder = pathlib.Path.cwd()
    if not isinstance(spec, dict):
        path = pathlib.Path(spec)
        folder = path.resolve().parent
        if path.suffix == ".json":
            spec = json.loads(path.read_text())
        else:
            import yaml

            spec = yaml.safe_load(path.read_text())
    fields = {**spec.get("metadata", {}), **spec["spec"]} if "spec" in spec else dict(spec)

    # YAML 1.1 reads 1e-3 as a string.
    for parameter in fields.get("parameters", {}).values():
        if "values" in parameter:
            parameter["values"] = [float(value) if isinstance(value, str) and re.fullmatch(r"[-+]?\d+(\.\d*)?[eE][-+]?\d+", value) else value for value in parameter["values"]]

    dataset, searched = fields.get("trial", {}).get("dataset", {}), fields.get("parameters", {}).get("dataset.path", {})
    if "path" in dataset:
        dataset["path"] = locate(dataset["path"], folder)
    if "values" in searched:
        searched["values"] = [locate(path, folder) for path in searched["values"]]
    return fields
