"""Processes that read a Dataset ahead of the training. After a failure, the server decides what follows."""

import collections
import contextlib
import dataclasses
import io
import mmap
import os
import pickle
import socket
import struct
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import Any, NoReturn

import torch
from torch import Tensor

from divco._child.process import forks, interruption, slow_reads
from divco._child.process.backend_flags import one_thread
from divco._child.process.device import Device
from divco._core import tensors
from divco._core.errors import LoaderError, RowError, StepError, format_traceback

_NUMBER = struct.Struct("<Q")
_MOST_AHEAD = 64
"""The planned batches that a loader gets at a time. With hundreds, it and the child would fill each other's socket."""

_current_row: mmap.mmap | bytearray = bytearray(_NUMBER.size)
"""The row that this process reads. In a loader, it's its `_Loader.current_row`."""


class PackedBatch:
    """A batch in a memory file. Each `unpack` gives new objects, so a step may change them.

    The file has the position of a pickle, the bytes of the tensors, and then the pickle. Such files need no room in
    /dev/shm, which containers limit.
    """

    def __init__(self, file: int):
        self.file = file

    def __del__(self, close: Callable[[int], None] = os.close) -> None:
        close(self.file)

    @staticmethod
    def pack(batch: Any) -> "PackedBatch":
        packed = PackedBatch(tensors.create_memory_file())
        description = io.BytesIO()
        pickler = _Pickler(description, packed.file)
        pickler.dump(batch)
        os.pwrite(packed.file, _NUMBER.pack(pickler.end), 0)
        tensors.write_bytes(packed.file, pickler.end, description.getbuffer())
        return packed

    def unpack(self, device: Device) -> Any:
        """Returns the batch, with its tensors on the device."""
        [start] = _NUMBER.unpack(os.pread(self.file, _NUMBER.size, 0))
        description = os.pread(self.file, os.fstat(self.file).st_size - start, start)
        return _Unpickler(io.BytesIO(description), self.file, device).load()

    def open(self, device: Device) -> Any:
        """Like `unpack`, but raises the error of a `Failure`."""
        batch = self.unpack(device)
        if isinstance(batch, Failure):
            raise batch.error
        return batch


class _Pickler(pickle.Pickler):
    """Writes the values of tensors to a file instead of the pickle."""

    def __init__(self, description: io.BytesIO, file: int):
        super().__init__(description)
        self.end = _NUMBER.size
        self._file = file

    def persistent_id(self, value: Any) -> tuple[Any, ...] | None:
        if not _is_dense(value):
            return None
        plain = value.as_subclass(Tensor)
        strides = torch.empty_like(plain, device="meta").stride()
        order = sorted(range(plain.dim()), key=lambda axis: -strides[axis])
        start = self.end
        tensors.write(self._file, start, plain.permute(order))
        self.end += plain.nbytes
        return start, plain.dtype, tuple(plain.shape), strides, type(value), vars(value)


class _Unpickler(pickle.Unpickler):
    def __init__(self, description: io.BytesIO, file: int, device: Device):
        super().__init__(description)
        self._file = file
        self._device = device

    def persistent_load(self, description: tuple[Any, ...]) -> Tensor:
        offset, dtype, shape, strides, kind, attributes = description
        host = self._device.allocate_on_host(shape, dtype, strides)
        tensors.read_into(self._file, offset, host)
        return _restore_class(self._device.upload(host), kind, attributes)


class _Copier(pickle.Pickler):
    """Gives what packing and unpacking a batch would give, without a file. Call `dump`, and then `unpack` once."""

    def __init__(self, device: Device):
        self._description = io.BytesIO()
        super().__init__(self._description)
        self._device = device
        self._copies: list[Tensor] = []

    def unpack(self) -> Any:
        self._description.seek(0)
        uploaded = [self._device.upload(host) for host in self._copies]
        return _CopyUnpickler(self._description, uploaded).load()

    def persistent_id(self, value: Any) -> tuple[Any, ...] | None:
        if not _is_dense(value):
            return None
        plain = value.as_subclass(Tensor).detach()
        strides = torch.empty_like(plain, device="meta").stride()
        host = self._device.allocate_on_host(plain.shape, plain.dtype, strides)
        self._copies.append(host.copy_(plain))
        return len(self._copies) - 1, type(value), vars(value)


class _CopyUnpickler(pickle.Unpickler):
    def __init__(self, description: io.BytesIO, copies: list[Tensor]):
        super().__init__(description)
        self._copies = copies

    def persistent_load(self, description: tuple[Any, ...]) -> Tensor:
        position, kind, attributes = description
        return _restore_class(self._copies[position], kind, attributes)


def _is_dense(value: Any) -> bool:
    return isinstance(value, Tensor) and value.layout == torch.strided and not value.is_nested


def _restore_class(tensor: Tensor, kind: type[Tensor], attributes: dict[str, Any]) -> Tensor:
    if kind is not Tensor:  # such as torchvision's Mask
        tensor = tensor.as_subclass(kind)
        vars(tensor).update(attributes)
    return tensor


@dataclasses.dataclass
class _Loader:
    """A process. It shares `current_row` with the child: a place in its first request, from 1, or 0 for none."""

    process: int
    connection: socket.socket
    current_row: mmap.mmap
    requests: collections.deque[Hashable] = dataclasses.field(default_factory=collections.deque)
    position: int = 0


@dataclasses.dataclass
class Failure:
    """Takes the place of a batch that couldn't be read. It's only an error once the training needs that batch."""

    error: StepError


class Loaders:
    """A cache of batches that forked processes fill. So workers can change at any time, and a miss only costs time.

    Args:
        read: Returns the batch for a request. The result must depend on nothing else.
        count: The number of processes. With 0, the caller reads each batch when it needs it.
        find_position: Returns how far a request moves its process, such as to an epoch. A process can't go back, so
            a new one may take its place. None for a request that any process can read.
        describe: Names the row at a place of a request, or the whole request for None.
    """

    def __init__(
        self,
        read: Callable[[Any], Any],
        count: int,
        find_position: Callable[[Any], int | None] = lambda _: None,
        describe: Callable[[Any, int | None], str] = lambda request, _: str(request),
    ):
        self._read = read
        self._find_position = find_position
        self._describe = describe
        self._loaders: list[_Loader] = []
        self._batches: dict[Hashable, PackedBatch | None] = {}
        self._planned: collections.deque[Hashable] = collections.deque()
        for _ in range(count):
            self._loaders.append(self._start())

    def plan(self, requests: Iterable[Hashable]) -> None:
        """Starts to read these batches in this order, and forgets all others."""
        wanted = dict.fromkeys(requests)
        self._batches = {request: batch for request, batch in self._batches.items() if request in wanted}
        self._planned = collections.deque(wanted)
        self._prefetch_planned()

    def extend_plan(self, request: Hashable) -> None:
        if self._loaders:
            self._planned.append(request)

    def prefetch(self, request: Hashable) -> None:
        if request not in self._batches:
            self._batches[request] = None
            if self._loaders and self._find_loader(request) is None:
                _send(self._choose_loader(request), request)

    def get(self, request: Hashable, device: Device) -> Any:
        """Waits for a batch, and returns a copy on the device. Raises StepError if the user's code has failed."""
        return self.wait(request).open(device)

    def get_once(self, request: Hashable, device: Device) -> Any:
        """Like `get`. But if the caller reads the batch itself, nothing keeps it for another call."""
        if self._loaders or self._batches.get(request):
            return self.get(request, device)
        copier = _Copier(device)
        with self._reading_here(request), _explaining(request):
            copier.dump(self._read(request))
        return copier.unpack()

    def wait(self, request: Hashable) -> PackedBatch:
        self._prefetch_planned()
        self.prefetch(request)
        while (packed := self._batches[request]) is None:
            if loader := self._find_loader(request):
                self._receive(loader)
            else:
                with self._reading_here(request):
                    self._batches[request] = _read_safely(self._read, request)
        return packed

    def forget(self, request: Hashable) -> None:
        self._batches.pop(request, None)

    def close(self) -> None:
        for loader in self._loaders:
            _stop(loader)
        self._loaders = []

    @contextlib.contextmanager
    def _reading_here(self, request: Hashable) -> Iterator[None]:
        note_row(None)
        with _reading(lambda: self._describe_row(request, _current_row), is_forked=False), one_thread():
            yield

    def _prefetch_planned(self) -> None:
        while self._planned and all(len(loader.requests) < _MOST_AHEAD for loader in self._loaders):
            self.prefetch(self._planned.popleft())

    def _find_loader(self, request: Hashable) -> _Loader | None:
        return next((loader for loader in self._loaders if request in loader.requests), None)

    def _choose_loader(self, request: Hashable) -> _Loader:
        position = self._find_position(request)
        able = [loader for loader in self._loaders if position is None or loader.position <= position]
        chosen = min(able or self._loaders, key=lambda loader: len(loader.requests))
        if not able:
            _stop(chosen)
            chosen = self._replace(chosen)
        chosen.position = position or chosen.position
        return chosen

    def _receive(self, loader: _Loader) -> None:
        try:
            with _reading(lambda: self._describe_work(loader), is_forked=True):
                _, files, _, _ = socket.recv_fds(loader.connection, 1, 1)
        except ConnectionError:
            files = []
        if not files:
            ending = _stop(loader)
            self._replace(loader)
            raise LoaderError(
                f"a loader process ended with {ending} while it read {self._describe_work(loader)}; "
                "check that, and the machine's memory"
            )
        request = loader.requests.popleft()
        batch = PackedBatch(files[0])
        if request in self._batches:
            self._batches[request] = batch

    def _describe_work(self, loader: _Loader) -> str:
        return self._describe_row(loader.requests[0], loader.current_row)

    def _describe_row(self, request: Hashable, current_row: mmap.mmap | bytearray) -> str:
        [place] = _NUMBER.unpack(current_row)
        return self._describe(request, place - 1 if place else None)

    def _replace(self, stopped: _Loader) -> _Loader:
        self._loaders.remove(stopped)
        for unread in stopped.requests:
            self.forget(unread)
        self._loaders.append(self._start())
        return self._loaders[-1]

    def _start(self) -> _Loader:
        global _current_row
        own, other = socket.socketpair()
        current_row = mmap.mmap(-1, _NUMBER.size)
        process = forks.fork()
        if process == 0:
            own.close()
            _current_row = current_row
            _serve(other, self._read)
        other.close()
        return _Loader(process, own, current_row)


def note_row(place: int | None) -> None:
    """Notes which row of its request this process reads, so that a crash or a hang can name it."""
    _NUMBER.pack_into(_current_row, 0, 0 if place is None else place + 1)


@contextlib.contextmanager
def _reading(describe: Callable[[], str], is_forked: bool) -> Iterator[None]:
    """Lets the server interrupt a wait for rows, and names them if it does, or if they are slow."""
    try:
        with slow_reads.waiting(describe, is_forked), interruption.allowed():
            yield
    except interruption.Interruption as hang:
        hang.rows = describe()
        raise


def _send(loader: _Loader, request: Hashable) -> None:
    loader.requests.append(request)
    data = pickle.dumps(request)
    with contextlib.suppress(ConnectionError):  # whoever needs the batch replaces the loader
        loader.connection.sendall(_NUMBER.pack(len(data)) + data, socket.MSG_NOSIGNAL)


def _stop(loader: _Loader) -> str:
    """Ends a loader, and returns its signal or its exit code."""
    # The connection is closed last. Otherwise the loader would end by itself, and its processes couldn't be found.
    with loader.connection:
        return forks.kill(loader.process)


def _read_safely(read: Callable[[Any], Any], request: Hashable) -> PackedBatch:
    try:
        with _explaining(request):
            return PackedBatch.pack(read(request))
    except StepError as error:
        return PackedBatch.pack(Failure(error))


@contextlib.contextmanager
def _explaining(request: Hashable) -> Iterator[None]:
    """Turns any exception of the code that reads a request into a StepError."""
    try:
        yield
    except StepError:
        raise
    except (Exception, SystemExit) as error:
        raise RowError(f"reading {request} has failed:\n{format_traceback(error)}", error) from None


def _serve(connection: socket.socket, read: Callable[[Any], Any]) -> NoReturn:
    try:
        # If a pool's workers kept the socket open, the child wouldn't notice that this process has died.
        os.register_at_fork(after_in_child=connection.close)
        requests = open(connection.fileno(), "rb", closefd=False)
        while header := requests.read(_NUMBER.size):
            request = pickle.loads(requests.read(*_NUMBER.unpack(header)))
            batch = _read_safely(read, request)
            note_row(None)
            socket.send_fds(connection, [b"."], [batch.file])
            del batch
    finally:
        os._exit(0)
