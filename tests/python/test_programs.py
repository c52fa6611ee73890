"""Random scripts end with the weights and the metrics of plain PyTorch, or of DDP, whatever interrupts their trials.

Each speed has a fixed sample. The long one only has enough programs to add each feature that the others lack.
DIVCO_TEST_PROGRAMS replaces that choice with the first seeds, and sets their number for all speeds together.
DIVCO_TEST_FILE_PROGRAMS sets that of the cheap ones, which only have files and kills.
"""

import os

import histories
import pytest
from histories import Event
from programs import Program, Variable

FIRST_SLOW = 1
FIRST_LONG = 14
CANDIDATES = range(FIRST_LONG, 400)
FILE_PROGRAMS = int(os.environ.get("DIVCO_TEST_FILE_PROGRAMS", "3"))

pytestmark = pytest.mark.filterwarnings("ignore")


@pytest.fixture(autouse=True)
def warmed_up(preserved_process, no_generators_of_libraries):
    histories.warm_up()


def list_seeds():
    if count := os.environ.get("DIVCO_TEST_PROGRAMS"):
        return range(int(count))
    return histories.complete(range(FIRST_LONG), CANDIDATES)


def mark(seed):
    firsts = [(FIRST_SLOW, pytest.mark.slow), (FIRST_LONG, pytest.mark.long)]
    return pytest.param(seed, marks=[speed for first, speed in firsts if seed >= first])


@pytest.mark.parametrize("seed", [mark(seed) for seed in list_seeds()])
def test_a_random_program_equals_its_plain_script(seed, request):
    program, history = histories.draw(seed)
    failure = histories.find_failure(program, history)
    if failure:
        program, failure = histories.shrink(program, history, failure)
        lines = [
            f"{failure.kind}: histories.find_failure({program}, {history})",
            f"To repeat it: DIVCO_TEST_PROGRAMS={seed + 1} pytest -m '' '{request.node.nodeid}'",
            failure.details,
            program.write(),
        ]
        pytest.fail("\n\n".join(lines), pytrace=False)


@pytest.mark.parametrize("seed", range(FILE_PROGRAMS))
def test_a_random_program_with_kills_has_the_files_of_its_plain_script(seed):
    program, history = histories.draw_with_files(seed)
    failure = histories.find_failure(program, history)
    assert failure is None, f"{failure.kind}: {failure.details}\n{program}, {history}"


@pytest.mark.slow
def test_a_pass_of_another_optimizer_leaves_accumulated_gradients_alone():
    assert histories.find_failure(Program(shards=2, accumulation=2, extras=("multiplier",)), []) is None


@pytest.mark.slow
def test_lost_state_is_noticed_and_shrunk(monkeypatch):
    monkeypatch.setattr("divco._child.state.found_state.FoundState.install", lambda *_: None)
    rarely_read = Variable("variable", "int", reads="rarely")
    program = Program(layer="dropout", variables=(rarely_read,))
    history = [Event(2, "kill")]
    failure = histories.find_failure(program, history)
    assert histories.shrink(program, history, failure)[0] == Program(variables=(rarely_read,))
