"""The names in divco's private modules that a stored pickle may use.

A sweep keeps its pickle for ever. So to move or rename one of these, add the new name at the end of its row, and
never change or remove a name. The arguments of these functions and the attributes of these classes are stored too.
"""

import types

_ROWS = [
    ["divco._bundle.pickling:_StepEnd"],
    ["divco._bundle.pickling:_create_attribute_dictionary"],
    ["divco._bundle.pickling:_restore_cached"],
    ["divco._bundle.pickling:_restore_compiled"],
    ["divco._bundle.pickling:_restore_generator"],
    ["divco._bundle.pickling:_restore_gpu"],
    ["divco._bundle.pickling:_restore_mapped"],
    ["divco._bundle.pickling:_restore_parametrized"],
    ["divco._lightning.fit:Fit"],
    ["divco._script.calls:_CommandLineCall"],
    ["divco._script.calls:_ConfigCall"],
    # These are public, but pickle names the module that defines them.
    ["divco._client.batch_and_replay:Batch"],
    ["divco._client.batch_and_replay:Replay"],
    ["divco._client.callbacks:Report"],
    ["divco._client.local_worker:manual_seed"],
    ["divco._client.picture:Picture"],
    ["divco._client.run:int_log_uniform"],
    ["divco._client.run:int_uniform"],
    ["divco._client.run:log_uniform"],
    ["divco._client.run:run"],
    ["divco._client.run:uniform"],
    ["divco._client.sweep:Sweep"],
    ["divco._client.sweep:Trial"],
    ["divco._client.wandb_logger:WandbLogger"],
    ["divco._client.weights:load_export"],
    ["divco._core.gradient_sync:no_sync"],
    ["divco._program:InputError"],
    ["divco._program:Message"],
    ["divco._script.loop:Loop"],
]
_ROW_OF = {name: row for row in _ROWS for name in row}


def locate(module: str, name: str) -> tuple[str, str]:
    """Returns the present module and name of what a pickle names."""
    return _translate(module, name, -1)


def format_name(definition: type | types.FunctionType) -> str:
    """Returns the first name that a class or function has had, so that moving it changes no digest."""
    return ".".join(_translate(definition.__module__, definition.__qualname__, 0))


def may_store(definition: type | types.FunctionType) -> bool:
    """Returns False for private code that has no row."""
    module = str(definition.__module__)
    return not module.startswith("divco._") or f"{module}:{definition.__qualname__.partition('.')[0]}" in _ROW_OF


def _translate(module: str, name: str, position: int) -> tuple[str, str]:
    owner, dot, member = name.partition(".")
    row = _ROW_OF.get(f"{module}:{owner}")
    if row is None:
        return module, name
    module, _, owner = row[position].partition(":")
    return module, owner + dot + member
