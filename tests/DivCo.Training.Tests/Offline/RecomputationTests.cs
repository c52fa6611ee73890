using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;

namespace DivCo.Training.Tests.Offline;

/// <summary>Steps of a built-in trial that skips updates in each of its two epochs, and has saved every step.</summary>
public sealed class RecomputationTests : IDisposable
{
    private readonly TrainingFolder _trial = new()
    {
        Data = new OutlierImages(isInCondition: true),
        IsMeasured = false,
    };
    private readonly TrainingFolder _cache = new();
    private readonly List<string> _differences = [];

    public RecomputationTests() => _trial.Run(OutlierImages.Config, workers: 2);

    [Fact]
    [Trait("speed", "slow")]
    public void A_step_after_skipped_updates_has_the_hash_of_a_saved_one_from_the_start_and_from_a_checkpoint()
    {
        foreach (var (start, step) in new[] { (0, 4), (2, 6) })
        {
            var found = Recompute(start, step, _trial.Reports).Manifest;

            var saved = _trial.Written[step - 1].Manifest;
            Assert.Equal((saved.Step, saved.StateSha256), (found.Step, found.StateSha256));
            Assert.Equal(saved.Skips!.Total, found.Skips!.Total);
            Assert.Null(found.Inexact);
        }

        Assert.Empty(_differences);
    }

    [Fact]
    [Trait("speed", "slow")]
    public void A_later_loss_that_differs_in_its_last_bit_makes_the_step_an_approximation()
    {
        var last = _trial.Reports[^1];
        var changed = new Dictionary<string, double> { ["loss_d"] = Math.BitIncrement(last.Metrics["loss_d"]) };

        var found = Recompute(start: 4, step: 5, [new(last.Step, changed)]).Manifest;

        Assert.Mentions(Assert.Single(_differences), "loss_d", "step 6");
        Assert.Equal((5, true, _differences[0]), (found.Step, found.Inexact, found.Approximation));
    }

    public void Dispose()
    {
        _trial.Dispose();
        _cache.Dispose();
    }

    private WrittenCheckpoint Recompute(int start, int step, IReadOnlyList<StepReport> reports)
    {
        using var replica = _trial.Replica(OutlierImages.Config);
        var recomputation = new Recomputation(replica, reports, _differences.Add, TestContext.Current.CancellationToken)
        {
            TrialId = "outlier/0",
            TrialHash = TrainingFolder.TrialHash,
            Trial = "{}",
        };
        if (start > 0)
        {
            recomputation.Load(_trial.Written[start - 1]);
        }

        return recomputation.Save(step, () => (_cache.Checkpoints, _differences.FirstOrDefault()));
    }
}
