using DivCo.Training.Diagnosis;

namespace DivCo.Training.Tests.Diagnosis;

public sealed class SkipExperimentsTests
{
    private delegate bool Failure(int step, IReadOnlyList<int> sources);

    [Fact]
    public void Each_bad_row_is_found()
    {
        var finding = Run(skipped: 5, (_, sources) => sources[3] == 5 || sources[12] == 5);
        Assert.Equal(FaultCause.Rows, finding.Cause);
        Assert.Equal([3, 12], finding.BadPositions);
    }

    [Fact]
    public void A_bad_row_in_the_first_step_is_found_although_the_next_step_has_one_too() =>
        Assert.Equal([3], Run(skipped: 1, (_, sources) => sources[3] == 1 || sources[7] == 2).BadPositions);

    [Fact]
    public void No_row_is_blamed_for_another_cause()
    {
        Assert.Equal(FaultCause.NotRepeated, Run(skipped: 5, (_, _) => false).Cause);
        Assert.Equal(FaultCause.Step, Run(skipped: 5, (step, _) => step == 5).Cause);
        Assert.Equal(FaultCause.Weights, Run(skipped: 5, (_, _) => true).Cause);
        Assert.Equal(FaultCause.Code, Run(skipped: 1, (_, _) => true).Cause);
        Assert.Empty(Run(skipped: 5, (_, sources) => sources[3] == 5 && sources[12] == 5).BadPositions);
    }

    [Fact]
    public void No_experiment_starts_after_the_time_limit()
    {
        var finding = new Scripted(5, TimeSpan.Zero, (_, _) => throw new InvalidOperationException()).Run();
        Assert.Equal(FaultCause.Unknown, finding.Cause);
        Assert.NotNull(finding.Obstacle);
    }

    private static Finding Run(int skipped, Failure fails) => new Scripted(skipped, TimeSpan.FromDays(1), fails).Run();

    private sealed class Scripted(int skipped, TimeSpan limit, Failure fails)
        : SkipExperiments(
            new(skipped, "g", UpdateOutcome.BadGradient, Streak: 1),
            SkipHistory.None,
            TestTrials.Config() with
            {
                BatchSize = 16,
                Steps = 10,
            },
            new(limit, CancellationToken.None)
        )
    {
        protected override bool IsDue(int step) => true;

        protected override bool Fails(int step, IReadOnlyList<int> sources) => fails(step, sources);

        protected override Fault? Trace() => null;
    }
}
