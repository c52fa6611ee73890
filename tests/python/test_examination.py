"""Tests how a child finds the origin of a NaN."""

import pathlib
import types

import faulty_steps as cases
import pytest
import stand_in
import torch
from divco._core.row_names import find_listed_name
from stand_in import send
from torch.utils.data import ConcatDataset, Subset

pytestmark = [
    pytest.mark.usefixtures("no_generators_of_libraries"),
    pytest.mark.filterwarnings("ignore"),
]

BAD_STEP = cases.BAD_ROW // stand_in.ROWS


def examine(trial, step, seconds=60, redraw=0):
    return trial.examine(step, seconds=seconds, redraw=redraw)


class TestExamination:
    def assert_origin(self, fault, case, kind, words, is_backward=False):
        origin = fault["origin"]
        assert (kind, is_backward) == (origin["kind"], origin["is_backward"]), origin
        assert words in origin["event"]
        assert cases.find_line(case) in origin["places"][0]
        assert "# fault" in origin["places"][0]

    @pytest.mark.parametrize(
        ("case", "kind", "words", "is_backward", "terms"),
        [
            (cases.BlankImage, "undefined", "aten.div made a NaN from 0 / 0", False, ["odd"]),
            (cases.SilentClip, "undefined", "logarithm of 0", False, ["odd"]),
            (cases.HalfOverflow, "half_overflow", "fp16", False, ["odd"]),
            (cases.GuardedLoss, "undefined", "aten.div", False, []),
            (cases.GuardedRoot, "undefined", "SqrtBackward", True, []),
            (cases.Angle, "undefined", "aten.acos", False, ["odd"]),
            (cases.MaskBesideFault, "undefined", "aten.reciprocal", False, ["odd"]),
            (cases.NanInData, "data", 'batch["x"]', False, ["odd"]),
            (cases.Checkpointed, "undefined", "aten.div", False, ["odd"]),
            (cases.Compiled, "undefined", "aten.div", False, ["odd"]),
            (cases.OwnFunction, "undefined", "ScaleBackward", True, []),
        ],
    )
    def test_a_bad_row_is_traced_to_its_line_and_the_hash_stays(self, case, kind, words, is_backward, terms):
        trial = stand_in.Trial(case.main)
        send(trial.worker.dataset.keep_batches)
        trial.train(BAD_STEP)
        for seconds in (None, 60):
            assert examine(trial, BAD_STEP - 1, seconds) == {"fault": None, "blocker": None, "finite_calls": 0}
            fault = examine(trial, BAD_STEP, seconds)["fault"]
            assert terms == fault["terms"]
            assert fault["target"].startswith("G.")
        self.assert_origin(fault, case, kind, words, is_backward)
        assert stand_in.Trial(case.main).train(BAD_STEP, audits=()).hash() == trial.hash()

    def test_the_root_of_0_names_its_forward_line(self):
        fault = examine(stand_in.Trial(cases.RootInLastStep.main), cases.LAST_STEP - 1)["fault"]
        self.assert_origin(fault, cases.RootInLastStep, "undefined", "division by 0", is_backward=True)

    def test_a_redraw_changes_only_the_random_numbers_of_its_experiment(self):
        trial = stand_in.Trial(cases.DroppedWords.main)
        assert {examine(trial, BAD_STEP, None, redraw)["fault"] is None for redraw in range(9)} == {
            True,
            False,
        }
        assert trial.train(2).hash() == stand_in.Trial(cases.DroppedWords.main).train(2).hash()
        assert examine(stand_in.Trial(cases.RootInLastStep.main), cases.LAST_STEP - 1, redraw=1)["fault"]

    def test_a_value_of_the_constructor_is_named_as_such(self):
        trial = stand_in.Trial(cases.NanInTable.main).train(2)
        self.assert_origin(examine(trial, cases.LAST_STEP - 1)["fault"], cases.NanInTable, "initial", "table")

    def test_huge_weights_overflow_in_their_layer(self):
        fault = examine(stand_in.Trial(cases.HighRate.main).train(1), 1)["fault"]
        self.assert_origin(fault, cases.HighRate, "overflow", "float32")
        assert fault["origin"]["places"][-1] == "in the layer G.1 (Linear)"

    def test_the_time_limit_ends_a_trace_without_harm(self):
        for is_exact in (True, False):
            trial = stand_in.Trial(cases.SilentClip.main, is_exact=is_exact).train(2)
            assert "time limit" in examine(trial, BAD_STEP, seconds=-1)["blocker"]
            untouched = stand_in.Trial(cases.SilentClip.main, is_exact=is_exact)
            assert untouched.train(3).hash() == trial.train(3).hash()

    @pytest.mark.parametrize(
        ("case", "step", "target", "words"),
        [
            (cases.SpoiledTeacher, 6, "teacher.weight", "division by 0"),
            (cases.BufferOnly, BAD_STEP, "level", "aten.log"),
        ],
    )
    def test_a_line_that_spoils_the_state_without_a_gradient_is_found(self, case, step, target, words):
        fault = examine(stand_in.Trial(case.main).train(step), step)["fault"]
        assert target in fault["target"]
        self.assert_origin(fault, case, "undefined", words)

    def test_an_overflow_in_the_optimizer_is_found(self):
        assert examine(stand_in.Trial(cases.OverflowingRate.main), 0)["fault"]["origin"]["kind"] == "overflow"

    def test_rows_are_named_by_a_text_that_they_have(self):
        assert stand_in.Trial(cases.Base.main).train(1).name_rows()[:2] == [
            "example 4 (clip4.wav)",
            "example 5 (clip5.wav)",
        ]

    def test_some_rows_of_a_batch_can_take_the_places_of_all(self):
        trial = stand_in.Trial(cases.BlankImage.main).train(BAD_STEP)
        fails = [trial.examine(places=[place] * stand_in.ROWS)["fault"] is not None for place in range(stand_in.ROWS)]
        assert fails == [place == cases.BAD_ROW % stand_in.ROWS for place in range(stand_in.ROWS)]

    def test_a_later_batch_stands_in_for_one_that_is_too_long_ago(self):
        trial = stand_in.Trial(cases.BlankImage.main).train(BAD_STEP)
        assert trial.examine(source=BAD_STEP - 1)["fault"] is None
        assert "checkpoint" in trial.examine(BAD_STEP - 1)["blocker"]
        assert trial.examine()["fault"]

    def test_rows_are_named_by_a_list_of_their_dataset(self):
        class Folder(types.SimpleNamespace, torch.utils.data.Dataset):
            def __len__(self):
                return 2

        labelled = Folder(root="data", samples=[("data/cat/1.png", 0), ("data/dog/2.png", 1)])
        plain = Folder(image_paths=[pathlib.Path("a.png"), pathlib.Path("b.png")])
        joined = Subset(ConcatDataset([labelled, plain, Folder()]), [2, 1, 5])
        assert [find_listed_name(joined, row) for row in range(3)] == ["a.png", "dog/2.png", None]
