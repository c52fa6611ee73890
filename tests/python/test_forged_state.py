"""Tests that a forged export or checkpoint is only data: it creates, calls and moves nothing of the user's."""

import collections
import contextlib
import enum
import json
import pathlib
import types

import divco
import pytest
import quantized_steps
import safetensors.torch
import torch
from divco._child.training.state.serialization import check_attributes
from divco._core.errors import ChangedError, StepError
from divco._core.tensors import arrange
from divco._state.captured import format_tree, parse_tree
from divco._state.declared import DeclaredState
from ordinary_steps import Base
from stand_in import Trial
from test_declared_state import read_tree
from test_start_from import start
from torch.optim import lr_scheduler

hypothesis = pytest.importorskip("hypothesis")
st = hypothesis.strategies

pytestmark = pytest.mark.usefixtures("unchecked_rows")

CALLS = []


def trip(*arguments):
    CALLS.append(arguments)
    return 0


class Tripwire:
    __call__ = __getitem__ = __setitem__ = __iter__ = __len__ = __contains__ = __index__ = __float__ = trip
    __hash__ = __eq__ = __setattr__ = __delattr__ = __setstate__ = trip
    append = clear = keys = state_dict = load_state_dict = trip
    computed = property(trip, trip)


class OwnDict(Tripwire, dict):
    pass


class Latents(Tripwire, torch.utils.data.Dataset):
    pass


class Wired(Base):
    replicated = ("notes", "pool", "G.1", "outer.count")
    computed = property(trip, trip)

    def setup(self):
        self.notes = None
        self.outer = Tripwire()
        self.pool = Tripwire()
        vars(self.outer).update(count=0)
        vars(self.pool).update(
            rows=Latents(),
            hooks=[trip, abs],
            pair=(Tripwire(), [1]),
            table=OwnDict(a=torch.ones(2)),
            groups=collections.defaultdict(list, a={1}),
            log=[{"loss": torch.ones(())} for _ in range(2)],
        )

    def load_validation(self):
        return Latents()


@pytest.fixture(autouse=True)
def no_calls():
    CALLS.clear()
    yield
    assert len(CALLS) == 0


def new(name, *items, **fields):
    return {"origin": None, "class": name, "items": list(items), **fields}


def change_pool(**attributes):
    return {"origin": "pool", "class": "Tripwire", "id": 1} | {f".{name}": one for name, one in attributes.items()}


def pack(tree):
    return {"state.json": torch.frombuffer(bytearray(json.dumps(tree).encode()), dtype=torch.uint8)}


def write_export(nodes, tensors=None):
    safetensors.torch.save_file(Base().G.state_dict(), "G.safetensors")
    tree = {"declared": {"paths": dict.fromkeys(nodes, "replicated"), "replicated": nodes}}
    safetensors.torch.save_file(pack(tree) | (tensors or {}), "step.state.safetensors")
    pathlib.Path("step.json").write_text('{"changed": ["G"], "attributes": {}}')


STACK = {"tensor": "x", "is_on_device": False, "strides": None}
ROW_READER = new("list", {"origin": None, "class": "Latents", "id": 1}, {"same": 1, "index": 0})
ATTACKS = {
    "reads a new Dataset": {"notes": ROW_READER},
    "creates an object": {"notes": {"origin": None, "class": "Tripwire"}},
    "indexes an object": {"pool": change_pool(log={"same": 1, "index": 0})},
    "hashes an object": {"pool": change_pool(log=new("set", {"same": 1}))},
    "replaces a method": {"pool": change_pool(load_state_dict=1)},
    "replaces forward": {"G.1": {".forward": None}},
    "moves a function": {"notes": {"link": "pool.hooks.0"}},
    "swaps functions": {"pool": change_pool(hooks=new("list", 0, {"link": "pool.hooks.0"}, origin="pool.hooks"))},
    "moves a list of functions": {"notes": new("list", {"link": "pool.hooks.0"}, origin="pool.hooks")},
    "sets a factory": {"notes": new("collections.defaultdict", keys=[]) | {".default_factory": {"link": "G"}}},
    "names a path": {"computed": 1},
    "shares tuples": {"notes": new("list", new("tuple", id=1), {"same": 1})},
    "has a huge number": {"notes": {"value": "Fraction", "content": ["1e99999", None]}},
    "has countless rows": {"notes": new("list") | {"items": STACK}},
}


class TestExports:
    @pytest.mark.parametrize("attack", ATTACKS)
    def test_an_attack_is_refused_and_undone(self, attack):
        write_export(ATTACKS[attack], {"x": torch.empty(1 << 21, 0)})
        step = Wired()
        declared = DeclaredState(step)
        before = declared.capture().checksum()
        with pytest.raises(RuntimeError, match="Wired can't take"):
            divco.load_export(".", step)
        assert declared.capture().checksum() == before

    def test_a_network_takes_only_what_it_declares_itself(self):
        write_export({"G.1": {".heat": 2, ".per_shard": "notes"}, "G.1.notes": ROW_READER})
        pathlib.Path("step.json").unlink()
        network = Base().G
        network.replicated = ("1",)
        for _ in range(2):  # the first load must not declare anything for the second
            with pytest.warns(UserWarning, match="G.1.notes.*whole step"):
                divco.load_export(".", network)
        assert network[1].heat == 2
        assert not hasattr(network[1], "notes")

    def test_names_of_files_and_tensors_reach_no_property(self):
        write_export({}, {"buffer.computed": torch.ones(1)})
        safetensors.torch.save_file({}, "computed.safetensors")
        with pytest.raises(RuntimeError, match="computed"):
            divco.load_export(".", Wired())

    def test_data_arrive_without_a_call(self):
        write_export({"outer.count": 3, "pool": change_pool(size=4) | {"state": 1}})
        step = Wired()
        divco.load_export(".", step)
        assert (step.outer.count, step.pool.size) == (3, 4)

    @pytest.mark.long
    @pytest.mark.needs("onnx", "onnxruntime")
    def test_onnx_runs_no_script_of_the_folder(self):
        from divco import onnx

        pathlib.Path("generator.py").write_text("raise SystemError")
        pathlib.Path("model.json").write_text('{"task": "paired", "class_names": null}')
        with pytest.raises(ValueError, match="generator.py"):
            onnx.export(".")


class Scheduled(Base):
    per_shard = ("notes",)

    def setup(self):
        self.notes = 0

    def loss(self, x, y, batch):
        self.notes = "room"
        return super().loss(x, y, batch)

    def load_validation(self):
        return Latents()

    def create_optimizers(self):
        adam = torch.optim.Adam(self.parameters(), fused=True)
        return lr_scheduler.ChainedScheduler([lr_scheduler.LambdaLR(adam, lambda step: 1)])


def forge(create, old, replacement):
    """Returns a stand-in for a trial whose checkpoint has another piece of JSON."""
    weights, optimizer = checkpoint = Trial(create).train(1).save()
    text = json.dumps(read_tree(checkpoint))
    assert old in text
    forged = optimizer | pack(json.loads(text.replace(old, replacement))) | {"small": torch.ones(1)}
    return types.SimpleNamespace(step=1, save=lambda: [weights, forged])


class TestCheckpoints:
    @pytest.mark.parametrize(
        ("create", "old", "replacement"),
        [
            (Scheduled, '"room"', json.dumps(ROW_READER)),
            (Scheduled, '"G.0.weight.exp_avg"', '"small"'),
            (quantized_steps.WithUpdate, '["momentum", ', '["elsewhere", '),
            (quantized_steps.WithUpdate, '"G.up.weight.momentum.codes"', '"small"'),
            (quantized_steps.WithUpdate, '["gamma", ', '["step", '),
        ],
    )
    def test_neither_resuming_nor_a_new_trial_takes_a_forged_one(self, create, old, replacement):
        source = forge(create, old, replacement)
        with pytest.raises(ChangedError):
            Trial(create).load(1, source.save())
        with pytest.raises(ChangedError):
            start(source, create)

    @pytest.mark.parametrize(
        ("old", "replacement"),
        [('["last_epoch", ', '["optimizer", '), ('{"list": [null]}', '{"list": [{"dict": [["x", 1]]}]}')],
    )
    def test_inner_schedulers_and_their_functions_keep_their_attributes(self, old, replacement):
        with pytest.raises(ChangedError):
            Trial(Scheduled).load(1, forge(Scheduled, old, replacement).save())

    def test_a_deep_tree_is_neither_written_nor_read(self):
        with pytest.raises(StepError, match="levels"):
            format_tree({"x": json.loads("[" * 200 + "]" * 200)})
        for depth in (200, 100_000):
            with pytest.raises(ChangedError):
                parse_tree(b'{"x":' + b"[" * depth + b"]" * depth + b"}")


class Action(enum.Enum):
    KEEP = 0
    ERASE = 1
    __call__ = trip


class Phase(enum.Enum):
    EARLY = 0
    LATE = 1


class Hooks(dict):
    pass


class Config(dict):
    def __init__(self):
        self.__dict__ = self

    check = trip


class Nested(Base):
    replicated = ("notes", "box", "by_phase", "by_hook", "hooks", "action", "config")
    per_shard = ("box.ema", "box.data")

    def setup(self):
        self.notes = None
        self.box = types.SimpleNamespace(ema=torch.nn.Linear(1, 1), data=torch.ones(1))
        self.by_phase = {Phase.EARLY: abs, Phase.LATE: trip}
        self.by_hook = {trip: 0}
        self.hooks = Hooks(each=abs)
        self.hooks.last = trip
        self.action = Action.KEEP
        self.config = Config()


def refill(origin, kind, keys, *items):
    return {origin: new(kind, *items, keys=keys, origin=origin)}


PHASES = [{"link": "member Phase.LATE"}, {"link": "member Phase.EARLY"}]
TRIP = {"link": "by_hook.keys.0"}
ABS = {"link": "by_phase.0"}
BOX = {"origin": "box", "class": "types.SimpleNamespace"}
MOVES = {
    "moves a holder": ({"notes": new("dict", BOX, keys=["/elsewhere"])}, {}),
    "replaces a holder": (
        {"notes": new("dict", keys=[], id=1), "box": {"same": 1}},
        {"box.ema": {"origin": "box.ema", "class": "torch.nn.modules.linear.Linear"}},
    ),
    "makes a weight a holder": ({"box": {"link": "G.0.weight"}}, {"box.data": STACK | {"origin": None}}),
    "makes a constant a holder": ({"box": PHASES[0]}, {"box.data": 1}),
    "swaps the keys of functions": (refill("by_phase", "dict", PHASES, ABS, TRIP), {}),
    "makes a key an item": (refill("by_hook", "dict", ["keys.0"], TRIP), {}),
    "makes an attribute an item": (refill("hooks", "Hooks", ["last"], TRIP), {}),
    "makes a member a hook": (refill("hooks", "Hooks", ["each"], {"link": "member Action.ERASE"}), {}),
    "hides a method with an item": (refill("config", "Config", ["check"], 0), {}),
}


@pytest.mark.parametrize("attack", MOVES)
def test_neither_holders_nor_keys_lead_to_another_place(attack):
    declared = DeclaredState(Nested())
    before = declared.capture().copy()
    replicated, per_shard = MOVES[attack]
    with pytest.raises(ChangedError, match="hasn't put|would replace"):
        declared.install({"replicated": replicated, "per_shard": per_shard}, lambda _: torch.ones(999))
    declared.install(before.tree, before.tensors.__getitem__)
    assert declared.capture().is_same(before)


@pytest.mark.parametrize("is_renamed", [False, True])
def test_a_wrapped_scheduler_keeps_its_methods(is_renamed):
    inner = lr_scheduler.StepLR(torch.optim.Adam(Base().parameters()), 5)
    wrapper = types.SimpleNamespace(_inner=inner, by_name={"G": inner})

    def wrap(state):
        return {"inner": state} if is_renamed else {"by_name": {"G": state}}

    own = wrap(inner.state_dict())
    check_attributes(wrapper, own, own)
    with pytest.raises(ValueError, match="step"):
        check_attributes(wrapper, own, wrap({"step": 0}))


def test_strides_leave_no_memory_unwritten():
    with pytest.raises(ValueError, match="strides"):
        arrange(torch.ones(3, 3), "cpu", [2, 2])


def list_slots(node):
    """Yields each container of a tree with each of its keys."""
    for key in node if type(node) is dict else range(len(node)):
        yield node, key
        if type(node[key]) in (dict, list):
            yield from list_slots(node[key])


def locate_code(value, path=(), outer=()):
    """Yields the path and the object for all tripwires and functions. It shares no code with the decoder."""
    if isinstance(value, Tripwire) or (callable(value) and not isinstance(value, type)):
        yield path, value
    if id(value) in outer or isinstance(value, (type, torch.nn.Module)):
        return
    parts = list(getattr(value, "__dict__", {}).items())
    if isinstance(value, dict):
        parts += [*dict.items(value), *enumerate(dict.keys(value)), ("factory", getattr(value, "default_factory", 0))]
    elif isinstance(value, (list, tuple, set, frozenset, collections.deque)):
        parts += enumerate(value)
    for key, part in parts:
        yield from locate_code(part, (*path, repr(key)), (*outer, id(value)))


NAMES = st.sampled_from(["", "G", "outer", "pool", "pool.rows", "pool.hooks", "pool.hooks.0", "pool.pair.0"])
CLASSES = st.sampled_from(["Tripwire", "OwnDict", "Latents", "list", "tuple", "set", "dict", "collections.defaultdict"])
FIELDS = st.sampled_from(
    ["id", "state", "index", "grad", "keys", "items", ".x", ".append", ".computed", ".__class__", ".default_factory"]
)
IDS = st.integers(0, 3)
NODES = st.recursive(
    st.one_of(
        st.none() | IDS | NAMES | CLASSES,
        st.fixed_dictionaries({"link": NAMES}),
        st.fixed_dictionaries({"same": IDS}, optional={"index": IDS}),
    ),
    lambda inner: st.builds(
        lambda kind, origin, items: new(kind, *items, keys=items, origin=origin),
        CLASSES,
        st.none() | NAMES,
        st.lists(inner, max_size=2),
    ),
    max_leaves=4,
)


@pytest.mark.parametrize("examples", [150, pytest.param(1500, marks=pytest.mark.long)])
def test_no_mutation_of_a_state_calls_creates_or_moves_code(examples):
    @hypothesis.settings(
        max_examples=examples, deadline=None, derandomize=True, suppress_health_check=list(hypothesis.HealthCheck)
    )
    @hypothesis.given(st.data())
    def install_mutation(data):
        def locate():
            return dict(locate_code([step.notes, step.pool, step.outer, vars(step.G[1])]))

        CALLS.clear()
        step = Wired()
        before = locate()
        declared = DeclaredState(step, optimizers=data.draw(st.sampled_from([None, []])))
        captured = declared.capture().copy()
        nodes = captured.tree["replicated"]
        pool = nodes["pool"]
        for number, node in enumerate([pool, pool[".hooks"], pool[".pair"], pool[".table"]]):
            node["id"] = number
        for _ in range(data.draw(st.integers(1, 3))):
            slots = list(list_slots(nodes))
            holder, key = data.draw(st.sampled_from(slots))
            if type(holder) is dict:
                key = data.draw(st.just(key) | FIELDS)
            replacement = data.draw(NODES | st.sampled_from([one[at] for one, at in slots]))
            holder[key] = json.loads(json.dumps(replacement))

        with contextlib.suppress(ChangedError):
            declared.install(captured.tree, captured.tensors.__getitem__)
        assert len(CALLS) == 0
        assert [path for path, value in locate().items() if before.get(path) is not value] == []

    install_mutation()
