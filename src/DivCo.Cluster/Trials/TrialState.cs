using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>The stored state of a trial (its record). Each decision is saved here before the trial carries it out.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record TrialState
{
    public TrialOrder? Order { get; init; }

    public TrialPhase Phase { get; init; } = TrialPhase.Queued;

    /// <summary>When the trial entered its phase. Null until the record is first written.</summary>
    public DateTimeOffset? PhaseSince { get; init; }

    /// <summary>Why the trial is in this phase, as shown to users.</summary>
    public string Reason { get; init; } = "";

    /// <summary>True if this run has failed, because the training has diverged.</summary>
    public bool HasDiverged { get; init; }

    /// <summary>True if this run has failed, because the loop doesn't report its sweep's goal.</summary>
    public bool LacksGoal { get; init; }

    public Lease? Lease { get; init; }

    /// <summary>The workers that train the trial, and the training state from which they started.</summary>
    public QuorumState Quorum { get; init; } = new();

    /// <summary>Saved checkpoints that the sweep hasn't recorded yet, oldest first.</summary>
    public IReadOnlyList<CheckpointEntry> Proposals { get; init; } = [];

    /// <summary>Trace context of the span that the run began with. Null if it isn't traced.</summary>
    public string? Trace { get; init; }

    /// <summary>Events of the trial, oldest first. See <see cref="TrialEvents"/>.</summary>
    public IReadOnlyList<TrialEvent> Events { get; init; } = [];

    /// <summary>When the trial first trained. Null if it hasn't trained yet.</summary>
    public DateTimeOffset? StartedAt { get; init; }

    /// <summary>When the trial's last run ended. Null while the trial is queued or running.</summary>
    public DateTimeOffset? EndedAt { get; init; }

    /// <summary>A message that stays with the trial, such as the tensors that it took from another one. Null if there is none.</summary>
    public string? Warning { get; init; }

    /// <summary>The part of <see cref="Warning"/> about a step's unsaved state. Null if there is none.</summary>
    public string? CarriedWarning { get; init; }

    /// <summary>Time that the trial had spent in each state when this record was written. Null until the record is first written.</summary>
    public TrialTimes? Times { get; init; }

    /// <inheritdoc cref="DeviceRequest.ArrivedAt"/>
    public DateTimeOffset? ArrivedAt { get; init; }

    /// <summary>When the trial last began to pause for the scheduler. Null if it never has.</summary>
    public DateTimeOffset? PausedAt { get; init; }

    /// <inheritdoc cref="DeviceRequest.PauseReason"/>
    public string? PauseReason { get; init; }

    /// <summary>True if the last pause was for another trial or for a limit. False if it was a move.</summary>
    public bool IsPreempted { get; init; }

    public ServerCrashes Crashes { get; init; } = new();

    public TrialRetries Retries { get; init; } = new();

    /// <summary>True if the direct route has had a fault in this run.</summary>
    public bool HasRouteFailed { get; init; }

    public ServerFindings Servers { get; init; } = new();

    public GrowthState Growth { get; init; } = new();

    /// <summary>Null if nothing has disturbed this run.</summary>
    public TrialIncidents? Incidents { get; init; }

    /// <summary>The name of the state that users see.</summary>
    internal string StateName =>
        (Phase == TrialPhase.Stopped && Order is not null ? Order.StopsAs : Phase.ToState()).Describe();

    /// <summary>True if somebody waits for the trial to stop or to pause, so that a step that hangs gets less time.</summary>
    internal bool MustHalt => Order!.Stop || PauseReason is not null;

    /// <summary>True if the trial has GPUs, and takes one for each shard without being asked to.</summary>
    internal bool SpreadsOverGpus => Lease is { Devices: [{ SiloCores: 0 }, ..] } && Order!.WantsGpuForEachShard;

    /// <summary>The most devices that the trial may have, of the kind that it has now.</summary>
    internal int MostWorkers => SpreadsOverGpus ? WorkerCount.CountShards(Order!.Trial) : Order!.Size.Max;

    /// <summary>The numbers of devices that the trial wants now.</summary>
    internal QuorumSize Size
    {
        get
        {
            var allowed = Order!.Size with { Max = MostWorkers };
            var min = Math.Clamp(Retries.LeastWorkers, allowed.Min, allowed.Max);

            // If the user has named no maximum, the first workers show how many fit in the main memory.
            // A loop has a process for each shard anyway, so it needn't start on one GPU.
            var first = WorkerCount.IsOpen(Order.Resources) && !SpreadsOverGpus ? min : allowed.Max;
            var most = Crashes.IsLastTry ? min : Growth.Most ?? first;
            return new(min, Math.Clamp(most, min, allowed.Max));
        }
    }

    /// <summary>True if the trial has had a reason to take fewer workers than it has shards, such as failures.</summary>
    private bool HasLimitedItself => Crashes.IsLastTry || Growth.Most < WorkerCount.CountShards(Order!.Trial);

    /// <summary>Returns the trial's request for devices of any hardware class.</summary>
    internal DeviceRequest CreateRequest(string trialId) =>
        new(trialId, Size.Min, Order!.Resources.Priority)
        {
            Max = Size.Max,
            Shards = WorkerCount.CountShards(Order.Trial),
            WantsGpuForEachShard = Order.WantsGpuForEachShard && !HasLimitedItself,
            Threads = WorkerCount.CountThreads(Order.Trial),
            Owner = Order.Owner ?? "",
            MaxConcurrent = Order.MaxConcurrent,
            ArrivedAt = ArrivedAt,
            PauseReason = PauseReason,
            MustRunAlone = Crashes.IsLastTry,
            LosesState = CarriedWarning is not null,
            Runtime = TrainingWay.Of(Order.Trial).Runtime,
            Needs = GetNeeds(),
            Groups = new(ClusterFields.ReadGroups(Order.Resources)),
        };

    /// <summary>Returns the request with which a running trial renews its lease.</summary>
    /// <param name="reports">The workers' latest reports, by device id.</param>
    internal DeviceRequest CreateRenewal(IReadOnlyDictionary<string, ReceivedReport> reports)
    {
        var first =
            Quorum.Phase == QuorumPhase.Running ? reports.GetValueOrDefault(Quorum.Members[0].Id)?.Report : null;
        var isTraining = first?.Promised == Quorum.Epoch && first.Updates > Quorum.Source!.Commit.Updates;
        return CreateRequest(Lease!.TrialId).On(Lease) with { IsTraining = isTraining };
    }

    /// <summary>Returns true if the workers have trained the last step of this run, and only have to evaluate and save it.</summary>
    internal bool IsAtLastStep(QuorumView view) =>
        Quorum is { Phase: QuorumPhase.Running, Members: [var first, ..] }
        && view.FindReport(first, Quorum.Epoch) is { Updates: > 0 } report
        && report.Updates / TaskKinds.UpdatesPerStep(Order!.Trial) >= (Order.PauseStep ?? Order.Trial.Steps);

    /// <summary>Returns the devices that the trial stays away from.</summary>
    internal DeviceNeeds GetNeeds() =>
        new()
        {
            Suspects = RetryLimit.ListSuspects(this),
            UnfitProcesses = Servers.ListUnfitProcesses(),
            Problem = Servers.FindFailedUpgrade(),
        };

    /// <summary>Returns the state with a reason that isn't routine. Commands print it, even if the next reason follows at once.</summary>
    internal TrialState AddIncident(string reason) =>
        this with
        {
            Reason = reason,
            Incidents = (Incidents ?? new(0, [])).Add(States.Headline(reason)),
        };

    /// <summary>Returns the state with a further warning. Returns the same state object if it has this warning already.</summary>
    internal TrialState AddWarning(string warning)
    {
        if (Warning?.Contains(warning, StringComparison.Ordinal) == true)
        {
            return this;
        }

        return this with
        {
            Warning = Warning is null ? warning : $"{Warning}; {warning}",
        };
    }

    /// <summary>Returns the state with one warning on unsaved state. The longest one stays, because a new worker has seen less.</summary>
    internal TrialState ReplaceCarriedWarning(string warning)
    {
        if (CarriedWarning is not { } old || Warning?.Contains(old, StringComparison.Ordinal) != true)
        {
            return AddWarning(warning) with { CarriedWarning = warning };
        }

        return warning.Length <= old.Length
            ? this
            : this with
            {
                Warning = Warning.Replace(old, warning, StringComparison.Ordinal),
                CarriedWarning = warning,
            };
    }

    /// <summary>Returns the checkpoints that the records of the trial and its sweep list. The folder may have others.</summary>
    internal List<CheckpointEntry> GetKnownCheckpoints() =>
        [.. Proposals.UnionBy(Order!.Checkpoints, entry => entry.Name)];
}

/// <summary>The events that have disturbed a trial's run, such as a lost worker.</summary>
/// <param name="Latest">The last few, oldest first. One fault often causes several, of which the first has the cause.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record TrialIncidents(int Count, string[] Latest)
{
    private const int Kept = 4;

    internal TrialIncidents Add(string text) => new(Count + 1, [.. Latest.Append(text).TakeLast(Kept)]);
}

internal static class TrialPhases
{
    public static State ToState(this TrialPhase phase) =>
        phase switch
        {
            TrialPhase.Queued => State.Queued,
            TrialPhase.Running => State.Running,
            TrialPhase.Stopped => State.Stopped,
            TrialPhase.Succeeded => State.Succeeded,
            TrialPhase.Paused => State.Paused,
            TrialPhase.Failed => State.Failed,
        };

    public static bool HasEnded(this TrialPhase phase) =>
        phase is TrialPhase.Stopped or TrialPhase.Succeeded or TrialPhase.Failed;
}
