"""The workers of a server share one copy of their state on the host."""

import collections
import os

import iteration_steps
import memory_meter
import pytest
import stand_in
import torch
from divco._core import tensors
from divco._core.errors import LostStateError, StepError
from shard_steps import Gan
from stand_in import Trial, send
from test_budgets import MATRIX_BYTES, ChangesFrozen, Wide, WithState, counting

pytestmark = pytest.mark.filterwarnings("ignore")


def lend_originals(trial):
    entries = stand_in.place(send(trial.worker.checks.list_originals)["tensors"])
    with stand_in.create_files(1) as [file]:
        send(trial.worker.checks.lend_originals, file=file, entries=entries, is_empty=True)
    return [entry["name"] for entry in entries]


class TestLentCopy:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("kind", [Wide, ChangesFrozen, WithState, Gan, iteration_steps.Scaled])
    def test_audits_with_the_copy_of_another_worker_give_the_same_proofs_and_weights(self, kind):
        other = Trial(kind.main)
        trial = Trial(kind.main)
        lend_originals(trial)
        for step in (0, 3):
            with trial.train(step).lending(other.train(step).save()):
                assert trial.audit() == other.audit()
                trial.train(step + 1, audits=[step])
        assert trial.hash() == other.train(4).hash()

    def test_an_audit_still_names_state_that_is_no_data(self):
        class Counting(Gan):
            calls = None

            def train_step(self, batch):
                self.calls = self.calls or collections.UserList()
                self.calls.append(1)
                return super().train_step({**batch, "x": batch["x"] * len(self.calls)})

        trial = Trial(Counting.main).train(1, audits=())
        with trial.lending(trial.read_state()), pytest.raises(StepError, match="self.calls"):
            trial.audit()

    @pytest.mark.parametrize(("file", "name"), [(0, "G.2.weight"), (0, "average.2.weight"), (1, "G.2.weight.exp_avg")])
    def test_a_damaged_copy_is_noticed(self, file, name):
        trial = Trial(Wide.main).train(1)
        damaged = trial.save()
        damaged[file][name].view(torch.int32)[7, 9] ^= 1
        with trial.lending(damaged), pytest.raises(LostStateError):
            trial.prove()

    def test_a_validation_at_the_end_may_write_to_the_weights(self):
        class Writing(Wide):
            def validate(self):
                return self.G[2].weight.data.zero_().sum()

        trial = Trial(Writing.main).train(2)
        before = trial.hash()
        with trial.lending(trial.save()):
            assert trial.validate() == {"val_loss": 0}
        assert trial.hash() == before

    def test_loaded_files_only_count_as_the_state_if_all_their_bits_are_equal(self):
        saved = Trial(Wide.main).train(1).save()
        state = Trial(Wide.main).load(1, saved).worker.state
        send(state.list_state)
        for expected in (True, False):
            with stand_in.create_files(2) as files:
                entries = dict(zip(("weights", "optimizer"), map(stand_in.write_file, files, saved)))
                answer = send(state.compare_state, weights_file=files[0], optimizer_file=files[1], entries=entries)
            assert answer == {"is_equal": expected}
            saved[1]["G.2.weight.exp_avg"].view(torch.int32)[7, 9] ^= 1

    def test_only_frozen_weights_that_are_still_unchanged_share_a_copy(self):
        trial = Trial(ChangesFrozen.main).train(4)
        lent = set(lend_originals(trial))
        assert lent & {"base.0.weight", "base.1.weight", "G.2.weight"} == {"base.0.weight"}


class TestPieces:
    @pytest.fixture(autouse=True)
    def small_pieces(self, monkeypatch):
        tensors._get_buffer()  # other tests need it at its full size
        monkeypatch.setattr(tensors, "_PIECE_BYTES", 20_000)

    @pytest.mark.parametrize("shape", [(), (0, 3), (30_001,), (301, 77), (2, 3, 10_001)])
    def test_a_tensor_in_any_order_is_written_read_and_hashed_by_its_values(self, shape):
        tensor = torch.randn(shape).bfloat16()
        restored = torch.empty_permuted(shape, [*range(len(shape))][::-1], dtype=tensor.dtype)
        with stand_in.create_files(1) as [file]:
            tensors.write(file, 8, tensor)
            assert os.pread(file, tensor.nbytes, 8) == tensors.to_bytes(tensor)
            for piece, stored in tensors.read_pieces(file, 8, restored):
                assert stored.nbytes <= 20_000
                piece.copy_(stored)
        assert restored.equal(tensor)
        assert tensors.hash_each({"": restored}) == tensors.hash_each({"": tensor})

    def test_a_hash_shows_the_regular_changes_that_cancel_out_in_a_checksum(self):
        identity = torch.eye(512, dtype=torch.float64)
        variants = dict(enumerate([identity, -identity, identity.flip(0), identity[[1, 0, *range(2, 512)]]]))
        assert len(set(tensors.hash_each(variants).values())) == len(variants)


@pytest.mark.long
@pytest.mark.null_gpu
class TestOnGpu:
    def test_an_audit_with_a_lent_copy_downloads_only_checksums(self):
        trial = Trial(Wide.main, device="cuda").train(1)
        try:
            with counting() as alone:
                trial.prove()
            with trial.lending(trial.save()), counting() as lent:
                trial.prove()
            weights = trial.worker.step.tensors
            assert tensors.hash_each(weights) == tensors.hash_each({name: one.cpu() for name, one in weights.items()})
        finally:
            trial.worker.device.stop()
        assert alone["down"] - lent["down"] > 6 * MATRIX_BYTES  # the state has eight, and their checksums need room

    @pytest.mark.parametrize(("workers", "ends"), [(4, [2, 3]), (8, [2])])
    def test_a_trial_and_its_resume_need_at_most_32_bytes_for_each_weight(self, workers, ends):
        fixed = memory_meter.find_peak(memory_meter.train(range(workers), width=8, steps=2))
        for steps in ends:
            samples = memory_meter.train(range(workers), steps=steps)
            assert 12 < (memory_meter.find_peak(samples) - fixed) / memory_meter.WEIGHTS <= 32

    def test_a_trial_that_cannot_fit_its_job_is_refused(self, monkeypatch):
        monkeypatch.setenv("SLURM_MEM_PER_NODE", "2000")
        with pytest.raises(ValueError, match="main memory for 8 shards.*--mem.*shards.*data"):
            memory_meter.train(range(8), resources={"route": "grpc"})
