namespace DivCo.Cli.Verification;

internal static class RunComparison
{
    /// <summary>Groups the runs by result, and returns all runs outside the largest group. Empty if all runs have the same result.</summary>
    public static IReadOnlyList<VerifiedRun> FindDifferences(IReadOnlyList<VerifiedRun> runs)
    {
        var agreed = runs.GroupBy(Bits).MaxBy(group => group.Count())!.Key; // if several groups are equally large, the first one
        return [.. runs.Where(run => Bits(run) != agreed)];
    }

    private static (int, string, string) Bits(VerifiedRun run) => (run.Step, run.WeightsSha256, run.StateSha256);
}
