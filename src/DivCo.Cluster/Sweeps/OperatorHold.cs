using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>The things that operators have lowered or stopped in another user's sweep. Only an operator can raise or resume them.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record OperatorHold
{
    private const string StoppedSweep = "an operator has stopped this sweep, so only an operator can continue it";

    public bool StopsSweep { get; init; }

    public int[] StoppedTrials { get; init; } = [];

    /// <summary>The highest values that the owner may set, by field.</summary>
    public Dictionary<string, double> Ceilings { get; init; } = [];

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
        if (before.Spec is null || (next.Hold is null && !requester.Overrules(before)))
        {
            return (next, null);
        }

        var hold = next.Hold ?? new();
        var resumed = Array.FindAll(hold.StoppedTrials, index => next.Trials[index].Run > before.Trials[index].Run);
        if (requester.IsOperator)
        {
            return (next with { Hold = hold.Follow(before.Spec, next, resumed) }, null);
        }

        var refusal = trial switch
        {
            _ when hold.StopsSweep && next.Phase == SweepPhase.Running => StoppedSweep,
            { } index when resumed.Contains(index) => DescribeStopped(index),
            _ => hold.FindRaised(next.Spec!),
        };
        var kept = resumed.Select(index => before.Trials[index] with { Reason = DescribeStopped(index) });
        return refusal is null ? (next.With(kept), null) : (null, refusal);
    }

    /// <summary>Returns why the owner can't continue the sweep's trials with another spec. Null if that's allowed.</summary>
    internal string? FindSuccessorRefusal(SweepSpec spec) =>
        this switch
        {
            { StopsSweep: true } => StoppedSweep,
            { StoppedTrials: [var index, ..] } => DescribeStopped(index),
            _ => FindRaised(spec),
        };

    private static string DescribeStopped(int trial) =>
        $"an operator has stopped trial {trial}, so only an operator can continue it";

    private static Dictionary<string, double> ListDemands(SweepSpec spec) =>
        new()
        {
            ["resources.priority"] = spec.Resources.Priority,
            ["resources.workers"] = WorkerCount.FindUpperEnd(spec.Resources),
            ["limits.max_concurrent"] = spec.Limits.MaxConcurrent,
            ["limits.max_trials"] = spec.Limits.MaxTrials,
            ["limits.max_hours"] = spec.Limits.HasMaxHours ? spec.Limits.MaxHours : double.MaxValue,
            ["limits.max_trial_hours"] = spec.Limits.HasMaxTrialHours ? spec.Limits.MaxTrialHours : double.MaxValue,
        };

    private OperatorHold Follow(SweepSpec before, CoordinatorState next, int[] resumed)
    {
        var old = ListDemands(before);
        Dictionary<string, double> ceilings = new(Ceilings);
        foreach (var (field, value) in ListDemands(next.Spec!))
        {
            if (value < old[field] || value > ceilings.GetValueOrDefault(field, double.MaxValue))
            {
                ceilings[field] = value;
            }
        }

        return new()
        {
            StopsSweep = StopsSweep && next is not { Phase: SweepPhase.Running, StopReason: null },
            StoppedTrials = [.. StoppedTrials.Except(resumed)],
            Ceilings = ceilings,
        };
    }

    private string? FindRaised(SweepSpec spec)
    {
        var raised =
            from demand in ListDemands(spec)
            where demand.Value > Ceilings.GetValueOrDefault(demand.Key, double.MaxValue)
            select $"{demand.Key} to {Ceilings[demand.Key]}";
        return raised.ToList() is [_, ..] fields
            ? $"an operator has lowered {string.Join(" and ", fields)}; set at most that, or ask an operator to raise it"
            : null;
    }
}
