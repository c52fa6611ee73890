using DivCo.Cli.Output;

namespace DivCo.Cli.Tests.Output;

public sealed class SkipWarningsTests
{
    [Fact]
    public void A_bad_row_that_hits_every_trial_gives_a_few_warnings_once()
    {
        var sweep = FakeSweep.Create("s", 20);
        var warnings = new SkipWarnings();
        Assert.Empty(warnings.Take(sweep));

        foreach (var trial in sweep.Status.Trials)
        {
            trial.FirstSkip = "Step 118 skipped the update g.";
        }

        var lines = warnings.Take(sweep);
        Assert.Equal(4, lines.Count);
        Assert.Mentions(lines[0], "s/0", "118");
        Assert.Mentions(lines[^1], "why s");
        Assert.Empty(warnings.Take(sweep));
    }
}
