"""Counts the events of a timeline, and estimates how long its steps would take on a real GPU.

All launches are equally long, and a wait ends when the GPU's queue is empty. Exchanges between GPUs take no time, and
deterministic kernels are as fast as others.
"""

import collections
import dataclasses
import statistics

from plan import TIMELINE

LAUNCH = "L"
WAIT = "W"
MESSAGE = "M"
YARDSTICK = "Y"

QUEUE_LENGTH = 1024
"""The host waits if so many launches are unfinished."""


@dataclasses.dataclass(frozen=True)
class Timeline:
    """The steps of one process.

    Attributes:
        events: The kind of each event, and the processor seconds before it.
        yardstick: The seconds that a fixed piece of work took meanwhile.
    """

    events: list[tuple[str, float]]
    yardstick: float

    @staticmethod
    def read(path):
        events = [(kind, float(seconds)) for kind, seconds in map(str.split, path.read_text().splitlines())]
        yardstick = statistics.median(seconds for kind, seconds in events if kind == YARDSTICK)
        return Timeline([event for event in events if event[0] != YARDSTICK], yardstick)

    @property
    def host_seconds(self):
        """The processor time of a step."""
        return sum(seconds for _, seconds in self.events) / len(TIMELINE)

    def count(self, kind):
        """Returns how many events of a kind a step has."""
        return sum(event[0] == kind for event in self.events) / len(TIMELINE)

    def scale_to(self, other):
        """Returns the timeline as it would have been while the machine was as fast as during another one."""
        factor = other.yardstick / self.yardstick
        return Timeline([(kind, seconds * factor) for kind, seconds in self.events], other.yardstick)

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
        return (ends[-1] - ends[-2]) / len(TIMELINE)
