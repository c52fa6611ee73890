using DivCo.Cluster.Options;

namespace DivCo.Cluster.Devices;

/// <summary>The reason why a trial lacks devices, as users see it.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record DeviceWait(string Reason, WaitCause Cause = WaitCause.Turn)
{
    internal const string OwnServer =
        "a server that no other trial uses, to find out whether this trial caused the last crashes";

    internal static readonly DeviceWait Undecided = new("getting its devices", WaitCause.Undecided);

    /// <summary>A hardware class with enough devices, if the cluster has too few of the trial's own class. Otherwise null.</summary>
    public string? OtherClass { get; init; }

    internal static DeviceWait ForSweep(DeviceRequest request) =>
        new(
            $"waiting for another trial of its sweep to end: limits.max_concurrent is {request.MaxConcurrent}",
            WaitCause.Limit
        );

    internal static DeviceWait ForQuota(DeviceRequest request, Quota quota) =>
        new($"waiting for {request.DescribeMinimum()}, because {quota.DescribeLimit()}", WaitCause.Limit);

    internal static DeviceWait ForHolder(string holder) =>
        new($"waiting for {holder} to pause; it first trains for long enough to pay for its start");

    internal static DeviceWait ForTurn(Contender trial, Contender? ahead)
    {
        var need = trial.Request.MustRunAlone ? OwnServer : trial.Request.DescribeMinimum();
        if (ahead is null)
        {
            return new($"waiting for {need}; other waiting trials come first");
        }

        var other = ahead.Request.TrialId;
        var why = ahead.ExplainPlaceBefore(trial);
        return ahead.Held.Count > 0
            ? new($"waiting for {need}, but too few are free; {other} trains on, because it {why}")
            : new($"waiting for {need}; {other} comes first, because it {why}");
    }
}

public enum WaitCause
{
    /// <summary>Other trials have the devices.</summary>
    Turn,

    /// <summary>The trial couldn't start even if the cluster had more devices.</summary>
    Limit,

    /// <summary>The cluster has too few devices, or the pool can't write.</summary>
    Problem,

    /// <summary>The cluster would have enough devices, but for the <see cref="DeviceNeeds.UnfitProcesses"/>.</summary>
    UnfitServers,

    /// <summary>The pool's next turn decides about the trial. Every trial begins like this, so it doesn't mean that devices are scarce.</summary>
    Undecided,
}
