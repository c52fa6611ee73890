"""Lets Hypothesis compose steps. Each obeys the three laws. Only with several shards may it need a line for that."""

import pytest
from composed_steps import EPOCH, KINDS, PLACES, Piece, compose, find_line, paste
from divco._core.errors import StepError
from stand_in import Trial

hypothesis = pytest.importorskip("hypothesis")
st = hypothesis.strategies

pytestmark = [pytest.mark.usefixtures("unchecked_rows"), pytest.mark.filterwarnings("ignore")]

STEPS = 7
AUDITS = (0, 1, 2, 4, EPOCH - 1, EPOCH)
"""Those of PythonStepSchedule."""

places = st.sampled_from(PLACES)
pieces = st.builds(
    Piece,
    kind=st.sampled_from(list(KINDS)),
    writers=st.lists(places, min_size=1, max_size=2, unique=True),
    readers=st.lists(places, max_size=3, unique=True),
    is_declared=st.sampled_from([False, False, True]),
)


@pytest.fixture(autouse=True)
def no_generators_of_libraries(monkeypatch):
    """The search for them would take a third of the time."""
    monkeypatch.setattr("divco._child.training.seeds._search_modules", list)


def train(create, shards):
    """Returns a whole trial with one checkpoint, and its warning or failure. The trial is None if it has failed."""
    try:
        trial = Trial(create, shards).train(STEPS, AUDITS)
        trial.audit()
        trial.measure()
    except StepError as error:
        return None, str(error)
    return trial, trial.warning


def assert_laws(whole, create, stop):
    shards = whole.shards
    results = whole.measure()
    assert Trial(create, shards).measure(whole.save()) == results, "a new process measures something else"

    measured = Trial(create, shards).train(stop)
    checkpoint = measured.save()
    earlier = measured.measure()
    assert measured.train(stop + 1).measure(checkpoint) == earlier, "later steps change a checkpoint's results"
    measured.train(STEPS)
    measured.audit()  # as before a checkpoint with metrics; an audit may change which attributes it holds
    assert measured.hash() == whole.hash(), "measuring or auditing changes the training"
    if whole.warning:
        return

    continued = Trial(create, shards, workers=shards).load(stop, checkpoint).train(STEPS)
    assert continued.hash() == whole.hash(), "other workers continue differently"
    assert continued.measure() == results
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("divco._child.evaluation.pause.Pause.rewind", lambda *_: None)
        patch.setattr("divco._child.training.state.found_state.install", lambda *_: None)
        assert whole.measure() == results, "the step's own objects give other results than its checkpoint"


def check(chosen, shards, stop):
    create = compose(chosen)

    # A failure may hide state that only changes later.
    for _ in range(1 + sum(not piece.is_declared for piece in chosen)):
        trial, message = train(create, shards)
        if trial:
            assert_laws(trial, create, stop)
        if message is None:
            return
        assert shards > 1, message
        if not find_line(message):
            # No line helps if a method for all shards changes what differs between them.
            assert any(is_mixed(piece) and name in message for name, piece in create.pieces.items()), message
            return
        create = paste(create, message)
    pytest.fail(f"the lines haven't helped: {message}")


def is_mixed(piece):
    return piece.rule == "per_shard" and bool({"after", "epoch's end"} & {*piece.writers})


@pytest.mark.parametrize(
    "piece",
    [
        pytest.param(Piece("queue", ["after"], ["sample"]), id="the order of a dictionary"),
        pytest.param(Piece("toggle", ["update"], ["second update"]), id="a toggle that two shards turn back"),
    ],
)
def test_state_that_is_easy_to_miss(piece):
    check([piece], shards=2, stop=5)


@pytest.mark.parametrize("examples", [4, pytest.param(150, marks=pytest.mark.long)])
def test_a_step_obeys_the_laws_or_is_named(examples):
    given = hypothesis.given(
        st.lists(pieces, min_size=1, max_size=2), st.sampled_from([2, 1]), st.integers(1, STEPS - 1)
    )
    settings = hypothesis.settings(
        max_examples=examples, derandomize=True, deadline=None, suppress_health_check=list(hypothesis.HealthCheck)
    )
    settings(given(check))()
