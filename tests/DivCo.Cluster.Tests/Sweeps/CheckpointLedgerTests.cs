using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class CheckpointLedgerTests
{
    private static readonly TrialSpec _policy = new()
    {
        Checkpoint = new() { KeepLast = 2, KeepBest = 1 },
    };

    [Fact]
    public void Checkpoints_without_a_finite_value_never_replace_the_last_one_that_has_one()
    {
        var onlyLast = new TrialSpec
        {
            Checkpoint = new() { KeepLast = 1, KeepBest = 0 },
        };
        IReadOnlyList<CheckpointEntry> ledger = [];

        Assert.Equal([10], Add(10, 1));
        Assert.Equal([10, 20], Add(20, double.NaN));
        Assert.Equal([10, 30], Add(30, double.NegativeInfinity));
        Assert.Equal([40], Add(40, 2));

        IEnumerable<int> Add(int step, double value)
        {
            ledger = CheckpointLedger.Update(ledger, [Specs.Checkpoint(step, value)], Specs.Random(), onlyLast).Ledger;
            return ledger.Select(entry => entry.Step);
        }
    }

    [Fact]
    public void A_proposal_taken_twice_is_one_entry()
    {
        var entry = Specs.Checkpoint(10, 1);
        var (ledger, _) = CheckpointLedger.Update([], [entry], Specs.Random(), _policy);
        var (again, dropped) = CheckpointLedger.Update(ledger, [entry], Specs.Random(), _policy);
        Assert.Equal(ledger, again);
        Assert.Empty(dropped);
    }

    /// <summary>
    /// A checkpoint is saved before it's evaluated. Its metrics arrive later and must be added to its
    /// entry in the sweep's list of checkpoints, whether or not the trial knows that this entry exists.
    /// </summary>
    [Fact]
    public void Figures_that_come_later_complete_the_entry()
    {
        var saved = Specs.Checkpoint(10, 1);
        var judged = saved with
        {
            Metrics = new Dictionary<string, double>(saved.Metrics) { ["frechet_distance"] = 7 },
            LeftOut = "left out density: needs 6 validation images, found 4",
        };
        Assert.False(judged.IsStale([saved]));
        Assert.True(judged.IsStale([judged]));
        Assert.True(saved.IsStale([judged]));
        var (ledger, _) = CheckpointLedger.Update([], [saved], Specs.Random(), _policy);
        var (after, dropped) = CheckpointLedger.Update(ledger, [judged], Specs.Random(), _policy);
        Assert.Equal([judged], after);
        Assert.Empty(dropped);
        Assert.Equal([judged], CheckpointLedger.Update(after, [saved], Specs.Random(), _policy).Ledger);
    }

    [Fact]
    public void A_checkpoint_is_neither_dropped_nor_the_best_before_it_has_its_metrics()
    {
        var bare = Specs.Checkpoint(20, 0) with { HasMetrics = false };
        CheckpointEntry[] all = [Specs.Checkpoint(10, 1), bare, Specs.Checkpoint(30, 2), Specs.Checkpoint(40, 3)];
        Assert.Empty(CheckpointLedger.Update([], all, Specs.Random(), Specs.Random().Trial).Dropped);
    }

    [Fact]
    public void A_checkpoint_for_recovery_is_never_the_best_and_stays_only_while_it_is_the_newest()
    {
        var spec = Specs.Random();
        CheckpointEntry[] measured = [Specs.Checkpoint(10, 1), Specs.Checkpoint(20, 2), Specs.Checkpoint(30, 3)];
        var (ledger, dropped) = CheckpointLedger.Update(measured, [Save(13), Save(33), Save(36)], spec, spec.Trial);
        Assert.Equal([10, 20, 30, 36], ledger.Select(entry => entry.Step));
        Assert.Equal([13, 33], dropped.Select(entry => entry.Step));

        static CheckpointEntry Save(int step) => Specs.Checkpoint(step, lossG: 0) with { HasMetrics = false };
    }

    [Fact]
    public void A_checkpoint_of_a_quorum_that_is_over_is_refused()
    {
        var (ledger, dropped) = CheckpointLedger.Update(
            [Specs.Checkpoint(10, 1, epoch: 3)],
            [Specs.Checkpoint(20, 1, epoch: 2)],
            Specs.Random(),
            _policy
        );
        Assert.Equal([10], ledger.Select(entry => entry.Step));
        Assert.Equal([20], dropped.Select(entry => entry.Step));
    }

    [Fact]
    public void After_a_fallback_the_new_epoch_takes_the_place_of_what_was_damaged()
    {
        CheckpointEntry[] ledger = [Specs.Checkpoint(20, 1), Specs.Checkpoint(30, 1), Specs.Checkpoint(40, 1)];
        var roomy = new TrialSpec
        {
            Checkpoint = new() { KeepLast = 5, KeepBest = 0 },
        };
        var (after, dropped) = CheckpointLedger.Update(
            ledger,
            [Specs.Checkpoint(30, 1, epoch: 2)],
            Specs.Random(),
            roomy
        );
        Assert.Equal(["step-000020-e1", "step-000030-e2"], after.Select(entry => entry.Name));
        Assert.Equal(["step-000030-e1", "step-000040-e1"], dropped.Select(entry => entry.Name));
        Assert.Equal(
            ["step-000020-e1", "step-000030-e2", "step-000040-e2"],
            CheckpointLedger
                .Update(after, [Specs.Checkpoint(40, 1, epoch: 2)], Specs.Random(), roomy)
                .Ledger.Select(entry => entry.Name)
        );
    }

    [Fact]
    public void Keeps_the_last_and_the_best_checkpoints_and_ignores_values_that_are_not_finite()
    {
        var entries = new[]
        {
            Specs.Checkpoint(10, 2),
            Specs.Checkpoint(20, 0.5),
            Specs.Checkpoint(30, double.NaN),
            Specs.Checkpoint(40, 3),
            Specs.Checkpoint(50, 4),
        };
        var (ledger, dropped) = CheckpointLedger.Update([], entries, Specs.Random(), _policy);
        Assert.Equal([20, 40, 50], ledger.Select(entry => entry.Step));
        Assert.Equal([10, 30], dropped.Select(entry => entry.Step));

        var maximize = Specs.Random();
        maximize.Goal[0].Direction = "maximize";
        Assert.Equal(
            [40, 50],
            CheckpointLedger.Update([], entries, maximize, _policy).Ledger.Select(entry => entry.Step)
        );
    }
}
