"""Counts the events of a timeline, and estimates how long its steps would take on a real GPU.

All launches are equally long, and a wait ends when the GPU's queue is empty. Exchanges between GPUs take no time, and
deterministic kernels are as fast as others.
"""

import collections
import dataclasses
import itertools

from plan import WINDOW_STEPS

LAUNCH = "L"
WAIT = "W"
MESSAGE = "M"
STEP = "S"

QUEUE_LENGTH = 1024
"""The host waits if so many launches are unfinished."""


@dataclasses.dataclass(frozen=True)
class Timeline:
    """A window of the steps of one process.

    Attributes:
        events: The kind of each event, and the processor seconds before it.
    """

    events: list[tuple[str, float]]

    @staticmethod
    def read_windows(path):
        events = [(kind, float(seconds)) for kind, seconds in map(str.split, path.read_text().splitlines())]
        starts = [position + 1 for position, (kind, _) in enumerate(events) if kind == STEP]
        return [Timeline(events[start:end]) for start, end in itertools.pairwise(starts[::WINDOW_STEPS])]

    @property
    def host_seconds(self):
        """The processor time of a step."""
        return sum(seconds for _, seconds in self.events) / WINDOW_STEPS

    def count(self, kind):
        """Returns how many events of a kind a step has."""
        return sum(event[0] == kind for event in self.events) / WINDOW_STEPS

    def estimate(self, gpu_seconds, message_seconds):
        """Returns the time of a step on a GPU that needs `gpu_seconds` for its kernels.

        Args:
            message_seconds: The time that the host waits for its server after each message.
        """
        launch_seconds = gpu_seconds / self.count(LAUNCH)
        queue = collections.deque(maxlen=QUEUE_LENGTH)  # the times at which the latest launches end
        host = gpu = 0.0
        ends = []
        for _ in range(3):  # the last round is the steady state
            for kind, seconds in self.events:
                host += seconds
                if kind == LAUNCH:
                    host = max(host, queue[0]) if len(queue) == QUEUE_LENGTH else host
                    gpu = max(gpu, host) + launch_seconds
                    queue.append(gpu)
                elif kind == WAIT:
                    host = max(host, gpu)
                elif kind == MESSAGE:
                    host += message_seconds
            ends.append(max(host, gpu))
        return (ends[-1] - ends[-2]) / WINDOW_STEPS
