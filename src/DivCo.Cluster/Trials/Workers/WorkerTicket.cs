using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Sweeps.Search;

namespace DivCo.Cluster.Trials;

/// <summary>A trial's right to use a device, and the spec to train.</summary>
/// <param name="LeaseToken">Token of the trial's lease. If two trials want the device, the one with the higher token gets it.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record WorkerTicket(
    string TrialId,
    string TrialHash,
    TrialSpec Trial,
    Resources Resources,
    long LeaseToken
)
{
    /// <summary>Trace context of the span that started the trial's run. Null if it isn't traced.</summary>
    public string? Trace { get; init; }

    /// <inheritdoc cref="TrialOrder.Identity"/>
    public string? Identity { get; init; }

    /// <inheritdoc cref="TrialOrder.PauseStep"/>
    public int? PauseStep { get; init; }

    /// <inheritdoc cref="TrialOrder.EarlyTerminate"/>
    public EarlyTerminate? EarlyTerminate { get; init; }

    /// <inheritdoc cref="TrialOrder.WatchedMetric"/>
    public Metric? WatchedMetric { get; init; }

    /// <inheritdoc cref="TrialOrder.IsInSearch"/>
    public bool IsInSearch { get; init; }

    /// <inheritdoc cref="TrialOrder.Goals"/>
    public IReadOnlyList<string> Goals { get; init; } = [];

    /// <inheritdoc cref="TrialRetries.Hangs"/>
    public int Hangs { get; init; }

    /// <inheritdoc cref="TrialRetries.UnmeasuredUntil"/>
    public int UnmeasuredUntil { get; init; }

    /// <summary>True if the trial has already retried a failure of its step in this run.</summary>
    public bool HasRetried { get; init; }

    /// <inheritdoc cref="TrialOrder.Inexact"/>
    public bool Inexact { get; init; }

    /// <inheritdoc cref="TrialState.MustHalt"/>
    public bool Stop { get; init; }

    /// <summary>True if a time limit stops the trial.</summary>
    public bool IsOutOfTime { get; init; }

    /// <summary>Tells the trial from one of a deleted sweep with the same id, whose quorum epochs it uses again.</summary>
    internal (string TrialId, string? Identity) Key => (TrialId, Identity);

    /// <summary>Returns true if a worker that got this ticket also does what another one asks for.</summary>
    internal bool HasSameWork(WorkerTicket other) =>
        TrialId == other.TrialId
        && Identity == other.Identity
        && TrialHash == other.TrialHash
        && PauseStep == other.PauseStep;

    /// <inheritdoc cref="Patience.Create"/>
    internal Patience? FindPatience() => Patience.Create(EarlyTerminate, WatchedMetric);

    /// <summary>Returns null if a stopping rule compares the trials. It reads each validation from its checkpoint, and may end the trial there.</summary>
    internal KeepRule? FindKeepRule() =>
        WatchedMetric is { } goal && Trial.Checkpoint is { } kept && !StoppingRules.ComparesTrials(EarlyTerminate)
            ? new(goal, kept.KeepLast, kept.KeepBest)
            : null;

    internal SweepClaim? GetClaim(ServerOptions options) =>
        options.GetClaim(Formats.TrialId.Parse(TrialId).Sweep, Identity);

    /// <summary>
    /// Returns true if a device's present trial has to give it to a trial that asks. A newer lease wins. So does any
    /// lease against an expired one, because the tokens go back if the records are restored from a backup.
    /// </summary>
    /// <param name="silence">Time since the present trial last contacted the device.</param>
    internal static bool MustYield(long presentToken, long askingToken, TimeSpan silence) =>
        askingToken > presentToken || silence > DevicePool.RenewalTimeout;
}
