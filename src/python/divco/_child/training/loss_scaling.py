"""Loss scaling for fp16, with the defaults of torch.amp.GradScaler (Micikevicius et al., 2018, section 3.2)."""

import torch
from torch import Tensor

_FIRST_SCALE = 2.0**16
_GROWTH_INTERVAL = 2000


class LossScale:
    """The factor of one update's loss, which keeps small gradients from vanishing in fp16. It stays on the device.

    Attributes:
        value: A power of two, at least 1.
        age: The number of updates since the value last changed.
    """

    def __init__(self, device: str):
        self.value = torch.full((), _FIRST_SCALE, dtype=torch.float32, device=device)
        self.age = torch.zeros((), dtype=torch.int32, device=device)

    def adapt(self, may_be_too_large: Tensor) -> Tensor:
        """Halves the scale after an overflow, and doubles it after many updates without one.

        Args:
            may_be_too_large: True if only the gradient isn't finite. A smaller scale can't mend a forward pass.

        Returns:
            True if the scale was halved.
        """
        is_lowered = may_be_too_large & (self.value > 1)
        torch._amp_update_scale_(self.value, self.age, is_lowered.float(), 2.0, 0.5, _GROWTH_INTERVAL)
        return is_lowered
