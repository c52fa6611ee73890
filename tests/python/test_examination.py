"""Tests how a child finds the origin of a NaN. PythonChildTests runs it:

PYTHONPATH=src/python python tests/python/test_examination.py
"""

import pathlib
import types
import unittest

import faulty_steps as cases
import stand_in
import torch
from divco._core.row_names import find_listed_name
from test_child import ChildTest
from torch.utils.data import ConcatDataset, Subset

BAD_STEP, BAD_SHARD = divmod(cases.BAD_ROW // stand_in.ROWS, 2)


def examine(trial, step, shard, seconds=60):
    rows, epoch = stand_in.choose_rows(48, trial.shards, step, shard)
    batch = {"rows": [[row, epoch] for row in rows]}
    return trial.children[0].send("examine", step=step, update="g", shard=shard, batch=batch, seconds=seconds)


class Examination(ChildTest):
    def assert_origin(self, fault, case, kind, words, is_backward=False):
        origin = fault["origin"]
        self.assertEqual((kind, is_backward), (origin["kind"], origin["is_backward"]), origin)
        self.assertIn(words, origin["event"])
        self.assertIn(cases.find_line(case), origin["places"][0])
        self.assertIn("# fault", origin["places"][0])

    def test_a_bad_row_is_traced_to_its_line_and_the_hash_stays(self):
        for case, kind, words, is_backward, terms in [
            (cases.BlankImage, "undefined", "aten.div made a NaN from 0 / 0", False, ["odd"]),
            (cases.SilentClip, "undefined", "logarithm of 0", False, ["odd"]),
            (cases.HalfOverflow, "half_overflow", "fp16", False, ["odd"]),
            (cases.BufferOnly, "undefined", "aten.log", False, []),
            (cases.GuardedLoss, "undefined", "aten.div", False, []),
            (cases.GuardedRoot, "undefined", "SqrtBackward", True, []),
            (cases.Angle, "undefined", "aten.acos", False, ["odd"]),
            (cases.MaskBesideFault, "undefined", "aten.reciprocal", False, ["odd"]),
            (cases.NanInData, "data", 'batch["x"]', False, ["odd"]),
            (cases.Checkpointed, "undefined", "aten.div", False, ["odd"]),
            (cases.Compiled, "undefined", "aten.div", False, ["odd"]),
            (cases.OwnFunction, "undefined", "ScaleBackward", True, []),
            (cases.OwnBackward, "undefined", "SqrtBackward", True, []),
        ]:
            with self.subTest(case.__name__):
                precision = "fp16" if case is cases.HalfOverflow else "float32"
                trial = stand_in.Trial(case, precision=precision).train(BAD_STEP + 1)
                for seconds in (None, 60):
                    self.assertEqual({"fault": None, "obstacle": None}, examine(trial, BAD_STEP, 0, seconds))
                    fault = examine(trial, BAD_STEP, BAD_SHARD, seconds)["fault"]
                    self.assertEqual(terms, fault["terms"])
                    self.assertIn("buffer level" if case is cases.BufferOnly else "gradient of G", fault["target"])
                self.assert_origin(fault, case, kind, words, is_backward)
                untouched = stand_in.Trial(case, precision=precision)
                self.assertEqual(untouched.train(4).hash(), trial.train(4, audits=[3]).hash())

    def test_the_root_of_0_names_its_forward_line(self):
        fault = examine(stand_in.Trial(cases.RootInLastStep), cases.LAST_STEP - 1, 0)["fault"]
        self.assert_origin(fault, cases.RootInLastStep, "undefined", "division by 0", is_backward=True)

    def test_huge_weights_overflow_in_their_layer(self):
        fault = examine(stand_in.Trial(cases.HighRate).train(2), 1, 0)["fault"]
        self.assert_origin(fault, cases.HighRate, "overflow", "float32")
        self.assertEqual("in the layer G.1 (Linear)", fault["origin"]["places"][-1])

    def test_the_time_limit_ends_a_trace_without_harm(self):
        for is_exact in (True, False):
            trial = stand_in.Trial(cases.BufferOnly, is_exact=is_exact).train(2)
            self.assertIn("time limit", examine(trial, BAD_STEP, BAD_SHARD, seconds=-1)["obstacle"])
            untouched = stand_in.Trial(cases.BufferOnly, is_exact=is_exact)
            self.assertEqual(untouched.train(3).hash(), trial.train(3).hash())

    def test_a_watch_finds_the_update_that_spoils_the_state(self):
        for case, steps, is_after in [(cases.SpoiledTeacher, 7, True), (cases.HighOwnRate, 1, False)]:
            with self.subTest(case.__name__):
                trial = stand_in.Trial(case)
                [child] = trial.children
                child.send("watch_state")
                trial.train(steps - 1)
                self.assertIsNone(child.send("read_watched_state")["fault"])
                trial.train(steps + 1)
                found = child.send("read_watched_state")
                self.assertEqual(("g", is_after), (found["update"], found["is_after"]))
                if is_after:
                    self.assert_origin(found["fault"], case, "undefined", "division by 0")
                else:
                    self.assertEqual("overflow", found["fault"]["origin"]["kind"])

    def test_rows_are_named_by_a_text_that_they_have(self):
        [child] = stand_in.Trial(cases.Base).children
        batches = [{"rows": [[5, 0], [2, 0]]}]
        self.assertEqual(["row 5", "row 2"], child.send("name_rows", batches=batches, seconds=-1))
        self.assertEqual(
            ["row 5 (clip5.wav)", "row 2 (clip2.wav)"], child.send("name_rows", batches=batches, seconds=60)
        )

    def test_rows_are_named_by_a_list_of_their_dataset(self):
        class Folder(types.SimpleNamespace, torch.utils.data.Dataset):
            def __len__(self):
                return 2

        labelled = Folder(root="data", samples=[("data/cat/1.png", 0), ("data/dog/2.png", 1)])
        plain = Folder(image_paths=[pathlib.Path("a.png"), pathlib.Path("b.png")])
        joined = Subset(ConcatDataset([labelled, plain, Folder()]), [2, 1, 5])
        self.assertEqual(["a.png", "dog/2.png", None], [find_listed_name(joined, row) for row in range(3)])


if __name__ == "__main__":
    unittest.main()
