"""Tests that checkpoints hold the values of libraries that are data: members of an Enum, records and tables."""

import http
import importlib
import pathlib
import sys

import divco
import numpy
import pytest
import torch
from divco._state import decoding, tables
from stand_in import Trial
from torch import nn
from torch.utils.data import DataLoader

pytestmark = [pytest.mark.usefixtures("no_generators_of_libraries"), pytest.mark.filterwarnings("ignore")]

KEEPER = """
import collections, dataclasses, enum

class Event(enum.Enum):
    SAVED = 1

@dataclasses.dataclass
class Note:
    event: Event

class Keeper:
    Item = collections.namedtuple("Item", "step note")

    def __init__(self):
        self._saved = []

    def save(self, step):
        self._saved.append(Keeper.Item(step, Note(Event.SAVED)))
        del self._saved[:-2]
"""


def resume(create, change):
    """Returns the values of a straight training and of a resumed one, whose steps call `change(value, step)`."""

    def main():
        model = nn.Linear(1, 1)
        optimizer = torch.optim.SGD(model.parameters(), 0.1)
        value = create()

        def train_step(batch, step):
            nonlocal value
            model(batch).sum().backward()
            optimizer.step()
            changed = change(value, step)
            value = value if changed is None else changed

        return divco.Loop(train_step, DataLoader(torch.ones(8, 1)))

    whole = Trial(main).train(3)
    resumed = Trial(main).load(3, whole.save()).train(4)
    assert resumed.hash() == whole.train(4).hash()
    assert whole.warning is None
    return [trial.worker.step.module.value for trial in (whole, resumed)]


def test_a_member_of_an_enum_that_the_setup_has_not_used_comes_back():
    _, resumed = resume(list, lambda seen, step: seen.append(http.HTTPStatus(200 + step)))
    assert [member.name for member in resumed] == ["OK", "CREATED", "ACCEPTED", "NON_AUTHORITATIVE_INFORMATION"]


def test_a_file_imports_no_enum():
    assert "isn't imported" in repr(decoding._find_member("this.Zen", "FIRST"))
    assert "this" not in sys.modules


def test_the_records_in_a_private_list_of_a_library_come_back(monkeypatch):
    pathlib.Path("site-packages").mkdir()
    pathlib.Path("site-packages/keeper.py").write_text(KEEPER)
    monkeypatch.syspath_prepend(pathlib.Path("site-packages").resolve())
    library = importlib.import_module("keeper")
    _, resumed = resume(library.Keeper, library.Keeper.save)
    assert resumed._saved == [(step, library.Note(library.Event.SAVED)) for step in (2, 3)]


def add_row(table, step):
    table.loc[step] = [step / 3, f"step {step}"]


def add_column(table, step):
    table[f"step {step}"] = table.sum(axis=1) + step


def add_to_cell(table, step):
    table.iloc[step % 2, 0] += 1


def add_after_reading_a_column(table, step):
    assert table["sum"].sum() >= 0
    table.at["loss", "sum"] += step


def add_item(series, step):
    series[f"step {step}"] = len(series)


def concatenate(table, step):
    import pandas

    kinds = {"Int64": None, "boolean": True, "string": "a", "float32": 0.1, "datetime64[ns]": "2020-01-02"}
    row = pandas.DataFrame({kind: pandas.Series([value], dtype=kind) for kind, value in kinds.items()})
    row.index = pandas.MultiIndex.from_tuples([(step, "train")], names=["step", "split"])
    return pandas.concat([table, row])


TABLES = {
    add_row: lambda pandas: pandas.DataFrame(columns=["loss", "name"]),
    add_column: lambda pandas: pandas.DataFrame({"first": [1.0, numpy.nan]}),
    add_to_cell: lambda pandas: pandas.DataFrame({"count": [0, 0]}),
    add_after_reading_a_column: lambda pandas: pandas.DataFrame(0.0, index=["loss"], columns=["sum"]),
    add_item: lambda pandas: pandas.Series(dtype=float, name="losses"),
    concatenate: lambda _: None,
}


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestTables:
    @pytest.mark.parametrize("change", TABLES)
    def test_a_table_is_that_of_a_plain_loop_after_audits_and_a_resume(self, change):
        import pandas

        expected = TABLES[change](pandas)
        for step in range(4):
            changed = change(expected, step)
            expected = expected if changed is None else changed
        compare = pandas.testing.assert_frame_equal if expected.ndim == 2 else pandas.testing.assert_series_equal
        for table in resume(lambda: TABLES[change](pandas), change):
            compare(table, expected, check_exact=True)

    def test_a_file_names_only_plain_types(self):
        with pytest.raises(ValueError, match="unknown type"):
            tables.from_data([[("a", "category", [1])], [(None, "int64", [0])]])
