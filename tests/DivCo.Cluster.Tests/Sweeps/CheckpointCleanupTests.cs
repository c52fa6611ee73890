using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Trials;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class CheckpointCleanupTests
{
    [Fact]
    public async Task Checkpoints_that_no_worker_has_reported_are_found_even_if_they_are_damaged()
    {
        using var folder = new TrainedFolder();
        var state = SweepPlan.Next(SweepPlan.Create(Specs.Random(), DateTimeOffset.UnixEpoch));
        var id = new TrialId("sweep", 0);
        var trial = SweepPlan.Resolve(state.Spec!, state.Trials[0]);
        var intact = folder.Write(id, trial, step: 20);
        var damaged = folder.Write(id, trial, step: 30);
        var weights = Path.Combine(damaged.Path, "weights.safetensors");
        await File.AppendAllTextAsync(weights, "x", TestContext.Current.CancellationToken);

        var cleanup = new CheckpointCleanup(
            "sweep",
            folder.Options,
            () => null,
            TimeProvider.System,
            NullLogger.Instance
        );
        var found = await cleanup.FindUnlisted(state, trial: 0);
        Assert.Equal(intact.Name, Assert.Single(found.Intact).Name);
        Assert.Equal(damaged.Name, Assert.Single(found.Damaged).Name);
    }
}
