"""Tests that a searched value reaches each kind of config, after that has travelled to a worker."""

import argparse
import collections
import dataclasses
import io
import types

import pytest
from assertions import assert_mentions
from divco._bundle import bundle, packing
from divco._client.local_worker import preserve_process
from divco._core.errors import StepError
from divco._script.calls import bind
from observed_project import read_bundle


class OwnAttributes(dict):
    def __init__(self, **values):
        super().__init__(**values)
        self.__dict__ = self


class CopiedAttributes(dict):
    def __init__(self, **values):
        super().__init__(**values)
        vars(self).update(values)


class Dotted(dict):
    __getattr__ = dict.__getitem__
    __setattr__ = dict.__setitem__


class Wrapping:
    """It's no Mapping, like the ConfigDict of ml_collections."""

    def __init__(self, **values):
        self._values = values

    def keys(self):
        return self._values.keys()

    def __getitem__(self, key):
        return self._values[key]

    def __setitem__(self, key, value):
        self._values[key] = value

    def __getattr__(self, key):
        if key.startswith("_"):
            raise AttributeError(key)
        return self[key]


class Deaf(Wrapping):
    def __setitem__(self, key, value):
        pass


@dataclasses.dataclass(frozen=True, slots=True)
class Frozen:
    lr: float
    inner: object


Named = collections.namedtuple("Named", "lr inner")


def search(create):
    """Returns the config that `main` gets."""
    call = bind(lambda config: config, create(lr=0.1, inner=create(lr=0.2, inner=None)))
    source = bundle.load(io.BytesIO(read_bundle(packing.pack(packing.Request(call)))))
    with preserve_process("cpu"):
        unpacked, _ = source._unpickle("cpu")
    return unpacked(lr=1.0, **{"inner.lr": 2.0})


@pytest.mark.parametrize(
    "kind",
    [argparse.Namespace, types.SimpleNamespace, Frozen, Named, OwnAttributes, CopiedAttributes, Dotted, Wrapping],
)
def test_attributes_and_items_get_the_value(kind):
    config = search(kind)
    assert (type(config), config.lr, config.inner.lr) == (kind, 1, 2)
    if hasattr(kind, "keys"):
        assert (config["lr"], config["inner"]["lr"]) == (1, 2)


def test_a_dictionary_stays_its_own_attributes():
    config = search(OwnAttributes)
    config.inner.ranks = 4
    assert config.inner["ranks"] == 4


@pytest.mark.parametrize("create", [Deaf, lambda **values: types.MappingProxyType(values)])
def test_a_config_that_keeps_its_value_is_refused(create):
    with pytest.raises(StepError) as raised:
        bind(lambda config: config, create(lr=0.1))(lr=1.0)
    assert_mentions(raised.value, "arguments.lr", "doesn't take")
