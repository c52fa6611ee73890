"""Plants faults in steps, and tests what the real program says about them. PythonNanTests runs each class; by hand:

PYTHONPATH=src/python python tests/python/test_nan.py BlankFile
"""

import pathlib
import unittest

import divco
import faulty_steps as cases
import PIL.Image
from divco._client.weights import _read_file
from divco._program import call
from test_run import InFolder, write_images

SMALL = {"steps": cases.LAST_STEP, "batch_size": 8, "shards": {"data": 2}, "checkpoint": {"every": 4}}
BAD_NAME = f"row {cases.BAD_ROW} (clip{cases.BAD_ROW}.wav)"


class NanTest(InFolder):
    def train(self, *faults, **settings):
        """Returns a trial for each fault, from one sweep. A sound step keeps that sweep from failing."""
        names = [fault.__name__ for fault in (cases.Base, *faults)]
        search = {"parameters": {"arguments.fault": names}, "method": "grid"}
        sweep = divco.run(step=f"{cases.__file__}:create", progress=False, **search, **(SMALL | settings))
        self.assert_finite_checkpoints()
        trials = {sweep[index].parameters["arguments.fault"]: sweep[index] for index in range(len(names))}
        self.assertEqual(0, trials["Base"].skipped_updates)
        return {fault: trials[fault.__name__] for fault in faults}

    def assert_finite_checkpoints(self):
        files = list(pathlib.Path("results").rglob("*.safetensors"))
        self.assertTrue(files)
        for file in files:
            self.assertTrue(all(tensor.isfinite().all() for tensor in _read_file(file).values()), file)

    def assert_says(self, text, *words):
        print(f"\n{text}")
        for word in words:
            self.assertIn(word, text)

    def assert_bad_row(self, trial, case, name):
        """The row comes once in each of two epochs. Only the first skip needs an examination."""
        skips = trial.skips()
        self.assertEqual("succeeded", trial.state)
        self.assertEqual([0, 1], [(step - 1) // (cases.LAST_STEP // 2) for step in skips.step])
        self.assertEqual([[name], [name]], list(skips.bad_rows))
        self.assertTrue(all(name in rows and len(rows) == SMALL["batch_size"] for rows in skips.rows))
        self.assert_says(skips.explanation[0], f"Step {skips.step[0]} ", cases.find_line(case), name)
        self.assertNotIn("start_from", skips.explanation[0])


class BlankFile(NanTest):
    def test_a_blank_image_of_a_folder_is_named_by_its_file_on_two_workers(self):
        write_images("images", *(f"class{number}" for number in range(4)))
        files = sorted(pathlib.Path("images").rglob("*.png"))
        PIL.Image.new("RGB", (32, 32)).save(files[13])
        settings = SMALL | {"dataset": {"held_out": 0}}
        workers = {"devices": "cpu:2", "resources": {"workers": 2}}
        trial = divco.run("images", step=f"{cases.__file__}:BlankFile", progress=False, **workers, **settings).best
        first, second = call("why", trial.id, "--results", "results")["skips"]  # trial.skips() needs pandas
        name = str(files[13].relative_to("images"))
        self.assertEqual([[name], [name]], [first["bad_rows"], second["bad_rows"]])
        self.assert_says(first["explanation"], f"Step {first['step']} ", cases.find_line(cases.BlankFile), name)
        self.assert_finite_checkpoints()


class BadRows(NanTest):
    def test_each_is_named_by_step_line_and_row(self):
        faults = (cases.SilentClip, cases.BufferOnly, cases.GuardedLoss, cases.GuardedRoot, cases.NanInData)
        for case, trial in self.train(*faults).items():
            with self.subTest(case.__name__):
                self.assert_bad_row(trial, case, BAD_NAME)


class HalfPrecision(NanTest):
    def test_an_overflow_is_named_as_such(self):
        [trial] = self.train(cases.HalfOverflow, precision="fp16").values()
        self.assert_bad_row(trial, cases.HalfOverflow, BAD_NAME)
        self.assertIn("precision: bf16", trial.skips().explanation[0])


class NoBadRow(NanTest):
    def test_each_is_named_by_step_and_line_and_gets_its_own_cure(self):
        trials = self.train(cases.RootInLastStep, cases.HighRate, cases.HighOwnRate, cases.SpoiledTeacher)
        self.assertEqual(["succeeded", "failed", "failed", "failed"], [trial.state for trial in trials.values()])
        root, rate, own_rate, teacher = trials.values()
        [explanation] = root.skips().explanation
        self.assert_says(explanation, "Step 12 ", "backward", cases.find_line(cases.RootInLastStep), "is 11")
        self.assert_says(rate.reason, "Step 2 ", cases.find_line(cases.HighRate), "(now 1e+25)")
        self.assert_says(own_rate.reason, "In step 1,", "overflowed", "create_optimizers (now 1e+38)")
        self.assert_says(teacher.reason, "In step 7,", "teacher.weight", cases.find_line(cases.SpoiledTeacher))
        for text in (explanation, teacher.reason):
            self.assertNotIn("lower", text)


if __name__ == "__main__":
    unittest.main()
