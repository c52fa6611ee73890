using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Settings;

namespace DivCo.Cli.Commands;

/// <summary>The search for the sweep that <c>divco run</c> or <c>divco submit</c> trains. It collects the facts, and <see cref="SameCall"/> decides.</summary>
/// <param name="sweeps">The cluster or the results folder that will have the sweep.</param>
internal sealed class SweepFinder(
    SweepSource source,
    ClusterConnection sweeps,
    Terminal terminal,
    CancellationToken cancel
)
{
    private const int Digits = 12;

    /// <summary>The longest start of an id that leaves room for a number.</summary>
    private const int MaxStem = SweepId.MaxLength - 5;

    /// <summary>The id from <c>--id</c>, or that of a Slurm job's sweep. Null to find the sweep by its name and settings.</summary>
    public string? Named { get; init; }

    /// <summary>The recomputed step that <c>start_from</c> names. Null if there is none.</summary>
    public WrittenCheckpoint? Start { get; init; }

    /// <summary>Returns a sweep's name with a hash of its settings, such as <c>photos-3fa9c1d27b04</c>.</summary>
    public static string CreateId(string name, SweepCall call) =>
        $"{name[..Math.Min(name.Length, MaxStem - 1 - Digits)]}-{call.Settings[..Digits]}";

    /// <summary>Returns true if servers would find nothing to train, and the call begins a new sweep unless it's refused.</summary>
    /// <param name="spec">A sweep with a Python step and without errors, before the check of that step.</param>
    public bool IsSurelyNew(SweepSpec spec)
    {
        try
        {
            return new ResultsLayout(sweeps.Folder!)
                .ListSweeps()
                .Where(one => File.Exists(one.SpecPath))
                .All(IsUnrelated);
        }
        catch (Exception e) when (e is IOException or InvalidDataException or UnauthorizedAccessException)
        {
            return false; // ChooseAsync reports a damaged sweep if it matters
        }

        bool IsUnrelated(SweepFolder folder)
        {
            var sweep = SweepFiles.Read(folder);
            if (!sweep.HasEnded() || Named is not null)
            {
                return sweep.HasEnded() && !HasWantedId(folder.Id);
            }

            return sweep.Spec?.Name != spec.Name || (SweepCall.Read(folder) is { } old && Differs(old));
        }

        bool Differs(SweepCall old)
        {
            var code =
                from step in PythonStepFields.ListSteps(spec)
                from item in CodeBundle.Read(BundleStore.LocateTrusted(step.Value)).Observations
                select item;
            return old.Training != CallObserver.DescribeTraining(spec)
                || (source.Resume != true && old.Step is { } observed && code.Except(observed.Items).Any());
        }
    }

    /// <summary>Chooses the sweep, and prints how the call relates to earlier ones.</summary>
    /// <param name="file">A sweep without errors, after the check of its step.</param>
    /// <exception cref="CommandException">The user has to decide about a difference, or a file can't be read.</exception>
    public async Task<ChosenSweep> ChooseAsync(SweepFile file)
    {
        // A sweep with a known id keeps its origin, even if the source has trained on or is gone.
        var findsBySettings = Named is null && source.FindsBySettings;
        var origin = findsBySettings
            ? await CallObserver.FindOriginAsync(file.Spec.Trial, sweeps, Start?.Manifest)
            : null;
        var call = await Task.Run(() => CallObserver.Observe(file, origin), cancel).WaitAsync(cancel);
        var first = Named ?? (findsBySettings ? CreateId(file.Spec.Name, call) : SweepId.Create(file.Spec.Name));
        var wantsNew = Named is null && !findsBySettings;
        var all = wantsNew && source.CommandLine.GetValue(Arguments.Fresh) ? [] : await sweeps.ListSweeps();
        var found = await FindRelatedAsync(all, file.Spec, call);
        if (found.Count == 0 && await FindUncomparedAsync(all, first) is { } uncompared)
        {
            return new(first, source.Continue(file, uncompared, isNamed: Named is not null), call);
        }

        var earlier = found.ConvertAll(one => Compare(file, call, one, found));
        var decision = SameCall.Decide(earlier, source.Resume, source.CommandLine.GetValue(Arguments.Id) is not null);
        if (decision.Action == CallAction.Ask)
        {
            throw new CommandException(ExitCode.Usage, decision.Reason!.Split('\n'));
        }

        // Without an id, a command gets a new sweep, which reuses the equal trials.
        if (wantsNew && decision is { Action: CallAction.Continue, Sweep.IsReusable: true })
        {
            decision = new(CallAction.Begin, Sweep: null, Reason: null);
        }

        var old = found.Find(one => one.Sweep.Id == decision.Sweep?.Id);
        var id = decision.Action == CallAction.Continue ? old!.Sweep.Id : FindFreeId(first, all);
        Explain(id, decision, call, old);
        var namesShards = found.Count == 0 && await MentionOtherShardsAsync(id, all, file.Spec);
        var spec = decision is { Action: not CallAction.Begin, Sweep.HasSameSettings: true }
            ? source.Continue(file, old!.Sweep.Spec, isNamed: Named is not null)
            : await source.BeginAsync(file, trainsHere: sweeps.Folder is not null, terminal, cancel);
        return new(id, spec, Record(call, decision))
        {
            Finished = decision.Action == CallAction.Continue && NeedsNoServer(old!, spec) ? old!.Sweep : null,
            IsExplained = decision.Reason is not null || namesShards,
            TrainsAnew =
                decision is { Action: CallAction.Begin, Sweep: not null }
                && (source.Resume == false || HidesDifference(call, old!.Call)),
        };
    }

    /// <summary>Returns true if the step differs, although the key of its trials doesn't.</summary>
    private static bool HidesDifference(SweepCall call, SweepCall old) =>
        call.Step is { } step && step.Digest == old.Step?.Digest && step.ListDifferences(old.Step).Count > 0;

    /// <summary>Returns true if a sweep has succeeded, and a server would neither refuse the call, nor note new places, nor miss a checkpoint.</summary>
    /// <remarks>With <c>--id</c>, the settings may differ or have been extended, so only a server can compare them.</remarks>
    private bool NeedsNoServer(RecordedSweep old, SweepSpec spec)
    {
        var (sweep, recorded) = old;
        return sweep.Status.State == State.Succeeded
            && sweeps.Reader is { } reader
            && Named is null
            && !sweep.Spec.Trial.HasStartFrom // a server verifies that checkpoint
            && !source.CommandLine.GetValue(Arguments.Fresh)
            && recorded.Move(sweep.Spec, spec).Places.SequenceEqual(recorded.Places)
            && DatasetFields.PathsIn(sweep.Spec).SequenceEqual(DatasetFields.PathsIn(spec))
            && sweep.Status.Trials.All(trial =>
                trial.State != State.Succeeded
                || (trial.Checkpoint is { } found && found.StateSha256 == reader.Find(trial.Id).Checkpoint?.StateSha256)
            );
    }

    private static string GetStem(string id) => $"{id[..Math.Min(id.Length, MaxStem)]}-";

    private static string FindFreeId(string first, IReadOnlyList<Sweep> all) =>
        Enumerable
            .Range(2, all.Count)
            .Select(number => $"{GetStem(first)}{number}")
            .Prepend(first)
            .Except(all.Select(sweep => sweep.Id))
            .First();

    /// <summary>Adds the time of the sweep from which trials have reused steps, and so on.</summary>
    private static TimeSpan CountTraining(Sweep sweep, List<RecordedSweep> found)
    {
        var lenders = sweep.Status.Trials.Select(trial => trial.Reused?.TrialId.Split('/')[0]).ToHashSet();
        var lender = found.Find(one =>
            lenders.Contains(one.Sweep.Id) && one.Sweep.Status.SubmittedAt < sweep.Status.SubmittedAt
        );
        var own = TimeSpan.FromSeconds(sweep.Status.TimeSpent?.Training ?? 0);
        return lender is null ? own : own + CountTraining(lender.Sweep, found);
    }

    /// <summary>Returns the caller's sweeps with the same <see cref="SweepCall.Training"/> and at most as many steps, the newest first.</summary>
    private async Task<List<RecordedSweep>> FindRelatedAsync(IReadOnlyList<Sweep> all, SweepSpec spec, SweepCall call)
    {
        var steps = SweepDefaults.Apply(spec).Trial.Steps;
        List<RecordedSweep> found = [];
        foreach (
            var sweep in all.Where(one => one.Spec?.Name == spec.Name && HasWantedId(one.Id))
                .OrderByDescending(one => one.Status.SubmittedAt)
        )
        {
            if (await ReadCallAsync(sweep.Id) is not { } recorded || recorded.Training != call.Training)
            {
                continue;
            }

            var isRelated = Named is null
                ? (recorded.Settings == call.Settings || sweep.Spec.Trial.Steps <= steps) && await IsOwnAsync(sweep)
                : sweep.Id == Named || (recorded.Continues ?? recorded.Replaces) is not null;
            if (isRelated)
            {
                found.Add(new(await sweeps.GetSweep(sweep.Id, withTrials: true), recorded));
            }
        }

        return found;
    }

    /// <summary>Names the sweep that a call misses only because it leaves the shards to their default. Returns false if there is none.</summary>
    private async Task<bool> MentionOtherShardsAsync(string id, IReadOnlyList<Sweep> all, SweepSpec given)
    {
        if (given.Trial?.Shards is { HasData: true })
        {
            return false;
        }

        var own = SweepDefaults.Apply(given).Trial.Shards?.Data;
        foreach (
            var sweep in all.Where(one => one.Spec?.Name == given.Name).OrderByDescending(one => one.Status.SubmittedAt)
        )
        {
            if (
                sweep.Spec.Trial.Shards?.Data is { } shards
                && shards != own
                && (await ReadCallAsync(sweep.Id))?.Training == CallObserver.HashTrainingWith(given, shards)
                && await IsOwnAsync(sweep)
            )
            {
                terminal.WriteRemark(
                    $"{id} trains from step 0, because its shards.data is {own} by default; to go on with {sweep.Id} instead, stop it, and set trial.shards.data: {shards}"
                );
                return true;
            }
        }

        return false;
    }

    private bool HasWantedId(string id) =>
        Named is null
        || id == Named
        || (
            id.StartsWith(GetStem(Named), StringComparison.Ordinal)
            && id[GetStem(Named).Length..].All(char.IsAsciiDigit)
        );

    private async Task<bool> IsOwnAsync(Sweep sweep) =>
        sweeps.Folder is not null
        || !sweep.Status.HasSubmittedBy
        || sweep.Status.SubmittedBy == (await sweeps.Cluster.GetAccessAsync(new(), sweeps.Deadline)).Name;

    private async Task<SweepCall?> ReadCallAsync(string id)
    {
        var sweep = await sweeps.Sweeps.GetAsync(
            new()
            {
                Id = id,
                WithoutTrials = true,
                WithCall = true,
            },
            sweeps.Deadline
        );
        return sweep.HasCall ? SweepCall.Parse(sweep.Call.Span) : null;
    }

    /// <summary>
    /// Returns the spec of the sweep with this id, if only the server can judge it: its settings differ from those of its first call, or one of its
    /// files is missing. Otherwise null.
    /// </summary>
    private async Task<SweepSpec?> FindUncomparedAsync(IReadOnlyList<Sweep> all, string id)
    {
        if (sweeps.Folder is { } results)
        {
            var stored = new ResultsLayout(results).GetSweep(id).SpecPath;
            return File.Exists(stored) ? SweepFile.Read(stored).Spec : null;
        }

        var sweep = all.FirstOrDefault(one => one.Id == id);
        return sweep is not null && (Named is not null || await IsOwnAsync(sweep)) ? sweep.Spec : null;
    }

    private EarlierSweep Compare(SweepFile file, SweepCall call, RecordedSweep old, List<RecordedSweep> found)
    {
        var (sweep, recorded) = old;
        var trials = sweep.Status.Trials;
        var hasFailures = sweep.Status.Counts?.Failed > sweep.Status.Counts?.Diverged;
        var differences = call.ListDifferences(recorded);
        if (differences.Count == 0 && Directory.Exists(sweep.Status.Results))
        {
            // The call has only constructed the first trial, and others may read other files.
            var reads = PythonStepCheck.ListChangedReads(file, new(sweep.Status.Results), cancel);
            differences = [.. reads.Select(read => read.Name)];
        }

        return new(sweep.Id, differences)
        {
            HasSameSettings = Named is not null || recorded.Settings == call.Settings,
            HoldsProof = call.HasProofOf(recorded),
            MayLackSeed = recorded.Step is { } before && call.Step?.DiffersOnlyInValues(before) == true,
            IsFinished = sweep.Status.State == State.Succeeded && !hasFailures,
            Steps = sweep.Spec.Trial.Steps,
            TrainingTime = CountTraining(sweep, found),
            SavedAt = trials.Max(trial => trial.Checkpoint?.WrittenAt?.ToDateTimeOffset()),
            Continues = recorded.Continues,
            Replaces = recorded.Replaces,
            IsUnchecked = sweep.Status.ChecksKeptTrials,
            IsReusable = trials.All(trial => trial.Changes.Count == 0) && !call.ListChangedInputs(recorded).Any(),
        };
    }

    private SweepCall Record(SweepCall call, CallDecision decision) =>
        decision.Action switch
        {
            CallAction.Begin => call with { Replaces = decision.Sweep?.Id },
            CallAction.KeepTrials => call with
            {
                Continues = decision.Sweep!.Id,
                HasChanged = decision.Sweep.Differences.Count > 0,
                AcceptsInexact = source.CommandLine.GetValue(Arguments.Inexact),
            },
            _ => call,
        };

    private void Explain(string id, CallDecision decision, SweepCall call, RecordedSweep? old)
    {
        if (decision.Reason is { } reason)
        {
            terminal.WriteRemark($"{id} {reason}");
        }
        else if (old is not null)
        {
            var moves = call.ListChangedInputs(old.Call)
                .Select(input => $"; it takes {input.Value} for the new place of {input.Name}");
            terminal.WriteInfo(
                $"found no difference from the code and data of {id}; {DescribeComparison(call, old.Sweep.Spec)}{string.Concat(moves)}"
            );
        }
    }

    private static string DescribeComparison(SweepCall call, SweepSpec spec)
    {
        if (call.Step?.DescribeData() is { } sample)
        {
            return $"compared {sample}";
        }

        return PythonStepFields.HasPythonData(spec.Trial)
            ? "this machine has compared none of the data"
            : "all of the data are compared";
    }

    private sealed record RecordedSweep(Sweep Sweep, SweepCall Call);
}

/// <summary>The sweep that a command submits.</summary>
/// <param name="Call">Null if the command compares nothing, because it only resumes or extends the sweep.</param>
internal sealed record ChosenSweep(string Id, SweepSpec Spec, SweepCall? Call)
{
    /// <summary>The sweep's result. Null unless a server would have nothing to do for this call.</summary>
    public Sweep? Finished { get; init; }

    /// <summary>True to reuse no trials of earlier sweeps.</summary>
    public bool TrainsAnew { get; init; }

    /// <summary>True if the user has been told how the sweep differs from an earlier one.</summary>
    public bool IsExplained { get; init; }
}
