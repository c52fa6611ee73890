namespace DivCo.Cluster.Devices;

/// <summary>The first waiting trials, in the order in which they get devices.</summary>
/// <param name="Length">The number of all waiting trials.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record WaitingList(IReadOnlyList<WaitingTrial> First, int Length)
{
    /// <summary>The owners' recent use at the last turn.</summary>
    public IReadOnlyList<RecentUse> Uses { get; init; } = [];

    /// <summary>Returns the queue after a turn. Trials that free devices wouldn't help come last.</summary>
    /// <param name="measureWait">Returns how long the trial with an id has waited.</param>
    internal static WaitingList Create(
        IEnumerable<Assignment> assignments,
        Func<string, TimeSpan> measureWait,
        int most
    )
    {
        var waiting = assignments.Where(trial => trial.IsWaiting).ToList();
        var first = waiting
            .OrderBy(trial => trial.Place == 0)
            .ThenBy(trial => trial.Place)
            .Take(most)
            .Select(
                (trial, index) =>
                    new WaitingTrial(
                        trial.Request,
                        trial.Place == 0 ? 0 : index + 1,
                        trial.Wait!.Reason,
                        measureWait(trial.Request.TrialId)
                    )
            );
        return new([.. first], waiting.Count);
    }
}
