"""The parts that both forms of a step train with: updates, and an iteration."""

import dataclasses

from divco._child.process.backend_flags import Switches
from divco._child.training.optimizers import Optimizers
from divco._child.training.positions import Positions
from divco._child.training.seeds import Generators
from divco._child.training.state.shard_states import ShardStates
from divco._child.training.step import Step


@dataclasses.dataclass
class Training:
    """A step with all that it needs to train. `Updates` and `Iteration` add the way in which it does that."""

    step: Step
    seed: int
    is_exact: bool
    optimizers: Optimizers
    states: ShardStates
    generators: Generators
    switches: Switches
    positions: Positions
