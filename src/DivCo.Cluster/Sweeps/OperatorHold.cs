namespace DivCo.Cluster.Sweeps;

/// <summary>The parts of another user's sweep that operators have stopped. Only an operator can resume them.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record OperatorHold
{
    private const string StoppedSweep = "an operator has stopped this sweep, so only an operator can continue it";

    public bool StopsSweep { get; init; }

    public int[] StoppedTrials { get; init; } = [];

    /// <summary>Records the stop of a trial, or of the whole sweep, if an operator has asked for it.</summary>
    internal static CoordinatorState AddStop(CoordinatorState state, int? trial, Requester requester)
    {
        if (!requester.Overrules(state))
        {
            return state;
        }

        var hold = state.Hold ?? new();
        if (trial is { } index)
        {
            return state with { Hold = hold with { StoppedTrials = [.. hold.StoppedTrials.Union([index])] } };
        }

        return state with
        {
            Hold = hold with { StopsSweep = true },
        };
    }

    /// <summary>Returns the state after a change, or the reason for refusing it. An operator's change updates the hold.</summary>
    /// <param name="trial">The trial that the change names. Null if it's about the whole sweep.</param>
    internal static (CoordinatorState? Next, string? Refusal) Apply(
        CoordinatorState before,
        CoordinatorState next,
        int? trial,
        Requester requester
    )
    {
        if (before.Spec is null || next.Hold is not { } hold)
        {
            return (next, null);
        }

        var resumed = Array.FindAll(hold.StoppedTrials, index => next.Trials[index].Run > before.Trials[index].Run);
        if (requester.IsOperator)
        {
            return (next with { Hold = hold.Follow(next, resumed) }, null);
        }

        var refusal = trial switch
        {
            _ when hold.StopsSweep && next.Phase == SweepPhase.Running => StoppedSweep,
            { } index when resumed.Contains(index) => DescribeStopped(index),
            _ => null,
        };
        var kept = resumed.Select(index => before.Trials[index] with { Reason = DescribeStopped(index) });
        return refusal is null ? (next.With(kept), null) : (null, refusal);
    }

    /// <summary>Returns why the owner can't continue the sweep's trials with another spec. Null if that's allowed.</summary>
    internal string? FindSuccessorRefusal() =>
        this switch
        {
            { StopsSweep: true } => StoppedSweep,
            { StoppedTrials: [var index, ..] } => DescribeStopped(index),
            _ => null,
        };

    private static string DescribeStopped(int trial) =>
        $"an operator has stopped trial {trial}, so only an operator can continue it";

    private OperatorHold Follow(CoordinatorState next, int[] resumed) =>
        new()
        {
            StopsSweep = StopsSweep && next is not { Phase: SweepPhase.Running, StopReason: null },
            StoppedTrials = [.. StoppedTrials.Except(resumed)],
        };
}
