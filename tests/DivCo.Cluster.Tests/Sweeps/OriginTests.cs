using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Sweeps whose trials start from the checkpoint that <c>start_from</c> names.</summary>
public sealed class OriginTests
{
    [Fact]
    public void A_trial_starts_at_the_step_of_its_source_with_a_hash_of_its_own()
    {
        var spec = Specs.Random();
        spec.Trial.StartFrom = "other/0";
        spec.Trial.Origin = StartFields.FormatOrigin(40, new string('a', 64));
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        var order = SweepPlan.CreateOrder(state, state.Trials[0]);
        Assert.Equal(80, QuorumSource.StartOf(order.Trial).Commit.Updates);
        var anew = order.Trial.Clone();
        anew.ClearOrigin();
        Assert.NotEqual(TrialHash.Of(anew), order.TrialHash);
    }

    [Theory]
    [InlineData(100, null, null)]
    [InlineData(100, 60, null)]
    [InlineData(100, 40, "early_terminate.min_steps")]
    [InlineData(40, null, "trial.steps")]
    public void The_steps_of_a_sweep_include_those_of_its_source(int steps, int? minSteps, string? refused)
    {
        var spec = Specs.Random(maxTrials: 20, maxConcurrent: 5);
        spec.Trial.Steps = steps;
        spec.EarlyTerminate = minSteps is { } first ? new EarlyTerminate { MinSteps = first } : null;
        spec.Trial.StartFrom = "other/0";
        spec.Trial.Origin = StartFields.FormatOrigin(40, new string('a', 64));
        spec = ResolvedSpec.Of(spec).Complete;

        Assert.Equal(refused, SweepSpecRules.Check(ResolvedSpec.Of(spec)).SingleOrDefault()?.Field);
        if (refused is null)
        {
            Assert.Equal(SweepPhase.Succeeded, PaperSweep.Run(spec, (trial, _) => trial.Index).Phase);
        }
    }
}
