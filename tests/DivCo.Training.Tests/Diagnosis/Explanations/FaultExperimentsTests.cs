using DivCo.Engine.Diagnosis;

namespace DivCo.Training.Tests.Diagnosis;

public sealed class FaultExperimentsTests
{
    private delegate bool Failure(int step, IReadOnlyList<int> sources, int redraw);

    [Fact]
    public void Each_bad_row_is_found()
    {
        var finding = Run(skipped: 5, (_, sources, _) => sources[3] == 5 || sources[12] == 5);
        Assert.Equal(FaultCause.Rows, finding.Cause);
        Assert.Equal([3, 12], finding.BadPositions);
    }

    [Fact]
    public void A_bad_row_in_the_first_step_is_found_although_the_next_step_has_one_too() =>
        Assert.Equal([3], Run(skipped: 1, (_, sources, _) => sources[3] == 1 || sources[7] == 2).BadPositions);

    [Fact]
    public void No_row_is_blamed_for_another_cause()
    {
        Assert.Equal(FaultCause.NotRepeated, Run(skipped: 5, (_, _, _) => false).Cause);
        Assert.Equal(FaultCause.Step, Run(skipped: 5, (step, _, _) => step == 5).Cause);
        Assert.Equal(FaultCause.Weights, Run(skipped: 5, (_, _, _) => true).Cause);
        Assert.Equal(FaultCause.Code, Run(skipped: 1, (_, _, _) => true).Cause);
        Assert.Empty(Run(skipped: 5, (_, sources, _) => sources[3] == 5 && sources[12] == 5).BadPositions);
    }

    [Fact]
    public void A_row_is_only_blamed_if_it_fails_with_other_random_numbers_too()
    {
        var unlucky = Run(skipped: 5, (_, sources, redraw) => sources[3] == 5 && redraw < 3);
        var alwaysAnother = Run(skipped: 5, (_, sources, redraw) => sources[redraw] == 5);
        var besideBadRow = Run(skipped: 5, (_, sources, redraw) => sources[redraw] == 5 || sources[12] == 5);

        Assert.Equal((FaultCause.Chance, 0), (unlucky.Cause, unlucky.BadPositions.Count));
        Assert.Equal((FaultCause.Chance, 0), (alwaysAnother.Cause, alwaysAnother.BadPositions.Count));
        Assert.Equal([12], besideBadRow.BadPositions);
    }

    [Fact]
    public void The_training_is_not_blamed_for_a_value_of_the_constructor()
    {
        Assert.Equal(FaultCause.Weights, FindCause(FaultKind.State));
        Assert.Equal(FaultCause.Code, FindCause(FaultKind.Initial));

        static FaultCause FindCause(FaultKind kind) =>
            new Scripted(5, TimeSpan.FromDays(1), (_, _, _) => true) { Kind = kind }
                .Run()
                .Cause;
    }

    [Fact]
    public void No_experiment_starts_after_the_time_limit()
    {
        var finding = new Scripted(5, TimeSpan.Zero, (_, _, _) => throw new InvalidOperationException()).Run();
        Assert.Equal(FaultCause.Unknown, finding.Cause);
        Assert.NotNull(finding.Blocker);
    }

    private static Finding Run(int skipped, Failure fails) => new Scripted(skipped, TimeSpan.FromDays(1), fails).Run();

    private sealed class Scripted(int skipped, TimeSpan limit, Failure fails)
        : FaultExperiments(
            skipped,
            "g",
            TestTrials.Config() with
            {
                BatchSize = 16,
                Steps = 10,
            },
            new(limit, CancellationToken.None)
        )
    {
        public FaultKind? Kind { get; init; }

        protected override bool IsDue(int step) => true;

        protected override bool Fails(int step, IReadOnlyList<int> sources, int redraw) => fails(step, sources, redraw);

        protected override Fault? Trace() => Kind is { } kind ? new("G.weight", [], new(kind, "", false, [])) : null;
    }
}
