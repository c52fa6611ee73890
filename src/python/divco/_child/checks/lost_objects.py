"""Tests that a loop's validation doesn't need an object from an earlier one, which no checkpoint holds.

An audit can miss that, because the step after a checkpoint rarely validates.
"""

import re

from divco._child.checks.rehearsals import Rehearsals, muting
from divco._child.process import interruption
from divco._core.errors import StepError
from divco._core.lost import LostError
from divco._core.replacing import Replacing


class LostObjects:
    """Looks at validations 1, 2, 4, 8 and so on of this process, because that takes a walk through the loop.

    Args:
        epochs: The trial's length. None if it has steps.
    """

    def __init__(self, rehearsals: Rehearsals, epochs: int | None):
        self._rehearsals = rehearsals
        self._epochs = epochs
        self._validations = 0
        self._tried: set[str] = set()

    def check(self, step: int) -> None:
        """Call it after each real validation. Raises StepError if the next one would fail in a new worker."""
        self._validations += 1
        if self._validations.bit_count() > 1:
            return
        collectives = self._rehearsals.training.collectives
        lost = {re.sub(r"\d+", "", name) for name in self._rehearsals.state.found.capture().replaced} - self._tried
        self._tried |= lost
        with collectives.connected():
            if not any(collectives.gather_json("the lost objects", bool(lost)) if collectives.link else [lost]):
                return
            epoch = self._rehearsals.state.feed.locate(step).last_epoch + 1
        self._validate(step, min(epoch, self._epochs - 1) if self._epochs else epoch)

    def _validate(self, step: int, epoch: int) -> None:
        rehearsals = self._rehearsals
        training = rehearsals.training
        with (
            muting(),
            rehearsals.undoing(rehearsals.save()),
            training.collectives.connected(),
            interruption.allowed(),
            Replacing(training.validation, pictures=[]),
        ):
            rehearsals.state.renew()
            try:
                with rehearsals.state.feed.drawing():
                    training.validation.run(step, epoch)
            except LostError as error:
                raise StepError(f"step {step}: validate() would fail after a resume: {error}") from error
            except Exception:  # it may refuse to run twice for one step
                if training.collectives.link:  # the other shards would wait for this one
                    raise
