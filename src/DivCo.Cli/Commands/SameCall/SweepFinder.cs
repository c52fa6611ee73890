using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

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
    private const int IdDigits = 12;

    public SweepSource Source => source;

    private string? ChosenId => source.Resume.Id;

    /// <summary>Creates a finder whose <see cref="Source"/> keeps the choices of the sweep that the call might continue.</summary>
    public static async Task<SweepFinder> CreateAsync(
        SweepSource source,
        ClusterConnection sweeps,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var asGiven = new SweepFinder(source, sweeps, terminal, cancel);
        return asGiven.WithSource(await asGiven.KeepChoicesAsync());
    }

    /// <summary>Returns a sweep's name with a hash of its settings, such as <c>photos-3fa9c1d27b04</c>.</summary>
    public static string CreateId(string name, SweepCall call) =>
        $"{name[..Math.Min(name.Length, SweepId.MaxStemLength - 1 - IdDigits)]}-{call.Settings[..IdDigits]}";

    /// <summary>Returns the newest sweep that the call might continue or return. Null if there is none. It needs no check of the step.</summary>
    public async Task<RecordedSweep?> PredictAsync(SweepFile file) =>
        (await FindAsync(await RecordedSweep.ListAsync(sweeps, warnings: []), file))
            .Where(old => source.Resume.Mode != Resume.No && (source.Resume.Mode != Resume.Default || !old.IsFinished))
            .MaxBy(old => old.Sweep.Status.SubmittedAt);

    private SweepFinder WithSource(SweepSource other) => new(other, sweeps, terminal, cancel);

    /// <summary>Returns the call's source with the <see cref="OpenFields"/> and the rules of the sweep that it might continue.</summary>
    private async Task<SweepSource> KeepChoicesAsync()
    {
        // With start_from, a file may be valid only with the values that its sweep has inherited.
        var file = source.Resolve();
        var hasStart = file.Spec.Trial is { HasStartFrom: true };
        var mayBeValid = file.Errors.Count == 0 || (hasStart && ChosenId is not null);
        var isLoop = PythonStepFields.ListSteps(file.Spec).Any();
        if (!mayBeValid || !(isLoop || OpenFields.ApplyTo(file.Spec)))
        {
            return source;
        }

        var old = ChosenId is null
            ? await PredictAsync(file)
            : (await FindAsync(await RecordedSweep.ListAsync(sweeps, warnings: []), file)).FirstOrDefault();
        return source.Continuing(old);
    }

    /// <summary>Chooses the sweep, and prints how the call relates to earlier ones.</summary>
    /// <param name="file">A sweep without errors, after the check of its step.</param>
    /// <exception cref="CommandException">The user has to decide, or a file can't be read.</exception>
    public async Task<ChosenSweep> ChooseAsync(SweepFile file)
    {
        List<string> warnings = [];
        var all = await RecordedSweep.ListAsync(sweeps, warnings);
        warnings.ForEach(warning => terminal.Write(new Message(MessageKind.Warning, warning)));
        var found = await FindAsync(all, file);

        // A sweep with a known id keeps its origin, even if the source has trained on or is gone.
        var start = await RecomputedStart.FindAsync(sweeps, file.Spec, ChosenId, source.CommandLine, terminal, cancel);
        var origin = ChosenId is null
            ? await CallObserver.FindOriginAsync(file.Spec.Trial, sweeps, start?.Manifest)
            : null;
        var call = await Task.Run(() => CallObserver.Observe(file), cancel).WaitAsync(cancel);
        call = call with { Build = CheckpointManifest.CurrentBuild };

        var decision = SameCall.Decide(found.ConvertAll(one => Compare(file, call, origin, one)), source.Resume);
        var old = found.Find(one => one.Id == decision.Sweep?.Id);
        if (decision.Action == CallAction.Begin && source.Continued is not null)
        {
            // A new sweep gets today's defaults, and the present values of its source.
            var anew = source.Continuing(old: null);
            var written = anew.Resolve();
            if (!written.Spec.Equals(source.Resolve().Spec))
            {
                var observed = await new CodeCheck(terminal, cancel).ObserveAsync(written);
                SpecInput.ThrowIfRefused(observed, terminal);
                return await WithSource(anew).ChooseAsync(observed);
            }
        }

        var becomesSearch = decision.Action == CallAction.KeepTrials && !TrialCount.IsSearch(old!.Sweep.Spec);
        if (decision.Action == CallAction.Begin || becomesSearch)
        {
            SpecInput.ThrowIfRefused(file, terminal);
        }

        call = call with
        {
            Rules = decision.Action == CallAction.Begin ? PythonStepConfig.LatestRules : old?.Call.GetRules(),
        };
        if (decision is { Action: CallAction.Continue, Sweep.MayDifferByUpgrade: true })
        {
            // The user vouches that only divco has changed, and nothing is left to train.
            call = call with { Step = old!.Call.Step, Build = old.Call.Build };
        }

        var chosen = decision.Action switch
        {
            CallAction.Stop => throw new CommandException(ExitCode.Usage, decision.Reason!.Split('\n')),
            CallAction.Continue => Continue(file, WithReaderOf(old!, file, call), old!),
            CallAction.KeepTrials => KeepTrials(
                file,
                WithReaderOf(old!, file, call) with
                {
                    HasChanged = decision.Sweep!.Edits.Count > 0,
                },
                old!
            ),
            CallAction.Begin => await BeginAsync(file, call, all),
        };
        Explain(chosen, decision, old);
        if (old is null && ChosenId is null && source.Resume.Mode != Resume.No)
        {
            await MentionInterruptedAsync(chosen, all);
        }

        return chosen with
        {
            Source = start,
            TrustsCode = source.CommandLine.GetValue(Arguments.TrustCode),
            IsInexact = source.CommandLine.GetValue(Arguments.Inexact),
        };
    }

    /// <summary>Returns the sweep with the chosen id, or else the caller's sweeps with the same name and training.</summary>
    private async Task<List<RecordedSweep>> FindAsync(List<Sweep> all, SweepFile file)
    {
        List<RecordedSweep> found = [];
        var listed = ChosenId is null ? await ListAlikeAsync(all, file) : all.FindAll(sweep => sweep.Id == ChosenId);
        foreach (var sweep in listed)
        {
            found.Add(await RecordedSweep.ReadAsync(sweeps, sweep));
        }

        // A shorter training is another sweep, such as a quick test.
        return found.FindAll(old => ChosenId is not null || !IsBeyond(old, source.Continue(file, old)));
    }

    /// <summary>Only the user's own settings tell trainings apart. If divco now chooses another value, that's a difference.</summary>
    private async Task<List<Sweep>> ListAlikeAsync(List<Sweep> all, SweepFile file)
    {
        var given = CallObserver.ListGiven(file);
        List<Sweep> alike = [];
        foreach (var sweep in await ListNamesakesAsync(all, file.Spec))
        {
            var conflicts = ListChanges(sweep.Spec, file.Resolved)
                .Where(one => !one.KeepsTrials)
                .Select(one => one.Field)
                .ToList();
            var areChosen = conflicts.TrueForAll(field =>
                field.StartsWith("trial.", StringComparison.Ordinal) && !given.Contains(field)
            );
            var recorded = areChosen ? await RecordedSweep.ReadCallAsync(sweeps, sweep.Id) : null;
            if (recorded is not null && conflicts.TrueForAll(recorded.LeavesOpen))
            {
                alike.Add(sweep);
            }
        }

        return alike;
    }

    private async Task<List<Sweep>> ListNamesakesAsync(List<Sweep> all, SweepSpec spec)
    {
        var named = all.FindAll(sweep => sweep.Spec.Name == spec.Name && !SweepId.IsOfSnapshot(sweep.Id));
        if (sweeps.Folder is not null || !named.Exists(sweep => sweep.Status.HasSubmittedBy))
        {
            return named;
        }

        var caller = await sweeps.Cluster.GetAccessAsync(new(), sweeps.Deadline);
        return named.FindAll(sweep => !sweep.Status.HasSubmittedBy || sweep.Status.SubmittedBy == caller.Name);
    }

    /// <param name="origin">The weights that <c>start_from</c> names now. Null to take them for those of the old sweep.</param>
    private static List<SettingChange> ListChanges(SweepSpec old, ResolvedSpec resolved, string? origin = null)
    {
        if (resolved.Complete.Trial is { HasStartFrom: true, HasOrigin: false })
        {
            // A stored origin may end with a further digest, which only the server compares.
            var known = old.Trial.HasOrigin ? old.Trial.Origin : null;
            var isSame = origin is null || old.Trial.Origin.StartsWith(origin, StringComparison.Ordinal);
            if ((isSame ? known : origin) is { } meant)
            {
                resolved = resolved.WithOrigin(meant);
            }
        }

        // Without a folder of networks, only the cluster knows its build. It refuses to continue with another one.
        var spec = OwnNetworkFields.KeepAssembly(resolved.Complete, old);
        return SettingChanges.List(old, spec, path => CallObserver.IsPlace(spec, path));
    }

    /// <summary>Returns true if a sweep has trained more steps than a call asks for.</summary>
    private static bool IsBeyond(RecordedSweep old, ResolvedSpec resolved)
    {
        var spec = resolved.Complete;
        if (EpochFields.AreSet(spec))
        {
            return old.Sweep.Status.Trials.Any(trial =>
                trial.Step > SweepDefaults.Resolve(spec, trial.Parameters).Steps
            );
        }

        var steps = spec.Trial.Steps;
        return steps < old.Sweep.Spec.Trial.Steps && old.Sweep.Status.Trials.Any(trial => trial.Step > steps);
    }

    private EarlierSweep Compare(SweepFile file, SweepCall call, string? origin, RecordedSweep old)
    {
        var status = old.Sweep.Status;
        var spec = source.Continue(file, old);
        var changes = ListChanges(old.Sweep.Spec, spec, origin);
        var conflicts = changes.FindAll(one =>
            !one.KeepsTrials || (one.Field is "trial.steps" or "trial.epochs" && IsBeyond(old, spec))
        );

        // After a kill, the summary may lack trials that have a checkpoint.
        var hasCheckpoint =
            status.Trials.Any(trial => trial.Checkpoint is not null)
            || (sweeps.Folder is not null && CheckpointFolder.FindHardwareClass(new(status.Results)) is not null);
        call = MakeComparable(file, WithReaderOf(old, file, call), old);
        return new(old.Id)
        {
            Edits = [.. ListEdits(file, call, old), .. ListOutdatedMetrics(old.Sweep)],
            Conflicts = [.. conflicts.Select(one => $"{one}")],
            Additions = [.. changes.Except(conflicts).Select(one => $"{one}")],
            UpgradeEffects =
            [
                .. call.ListUpgradeEffects(old.Call).Select(Violation.Shorten),
                .. ListOutdatedMetrics(old.Sweep),
            ],
            Uncompared = call.Step?.ListUncompared(old.Call.Step) ?? [],
            HasOutdatedMetrics = ListOutdatedMetrics(old.Sweep).Length > 0,
            MayLackSeed = old.Call.Step is { } before && call.Step?.DiffersOnlyInValues(before) == true,
            IsFinished = old.IsFinished,
            IsRunning = !old.Sweep.HasEnded() && status.State != State.Interrupted,
            HasFailed = status.State == State.Failed,
            HasWork = hasCheckpoint || status.State == State.Succeeded,
            Steps = old.Sweep.Spec.Trial.Steps,
            SubmittedAt = status.SubmittedAt?.ToDateTimeOffset() ?? default,
        };
    }

    /// <summary>Like other test images, another version of the metrics makes kept trials measure their checkpoints again.</summary>
    private static string[] ListOutdatedMetrics(Sweep old)
    {
        var names = old.Status.Trials.SelectMany(trial =>
            trial.Metrics.Keys.Concat(trial.Checkpoint?.Metrics.Keys ?? [])
        );
        var areOutdated = TrainingWay.Of(old.Spec).AreOutdated(old.Status.MetricsVersion, names);
        return areOutdated ? ["divco's definition of the metrics"] : [];
    }

    /// <summary>Returns the call as it looks with the rules by which an earlier sweep reads its images. That sweep keeps them.</summary>
    private static SweepCall WithReaderOf(RecordedSweep old, SweepFile file, SweepCall call)
    {
        var version = old.Call.ImageReader;
        if (old.Call == SweepCall.None || version == call.ImageReader)
        {
            return call;
        }

        var differs = call.ListChangedInputs(old.Call).Any();
        return call with
        {
            ImageReader = version,
            Inputs = differs ? CallObserver.Observe(file, new(version)).Inputs : call.Inputs,
        };
    }

    /// <summary>A call only observes its first trial. With other values for that trial, its results say nothing about the code.</summary>
    private static SweepCall MakeComparable(SweepFile file, SweepCall call, RecordedSweep old) =>
        ListChanges(old.Sweep.Spec, file.Resolved).Exists(one => !one.KeepsTrials || one.Now is ParameterSpec)
            ? call with
            {
                Step = call.Step?.WithoutComputed(),
            }
            : call;

    /// <summary>Returns the names of the code and the data that differ. What can't be compared counts as different.</summary>
    private List<string> ListEdits(SweepFile file, SweepCall call, RecordedSweep old)
    {
        if (old.Call == SweepCall.None)
        {
            // Without code, a server compares all that counts.
            return UploadFields.ListCode(file.Spec).Any() ? ["the code or the data, of which it has no record"] : [];
        }

        var names = call.ListDifferences(old.Call);
        if (names.Count == 0 && !TrainingHalf.Of(file.Spec).CanCompareData(call.Step))
        {
            return ["the data, which divco can't compare (declare them with divco.Data(..., version=))"];
        }

        // The call has only constructed the first trial, and others may read other files.
        var folder = old.Sweep.Status.Results;
        var bundle = PythonStepFields
            .ListSteps(file.Spec)
            .Select(step => BundleStore.Find(step.Value))
            .FirstOrDefault();
        if (names.Count == 0 && bundle is not null && Directory.Exists(folder))
        {
            names = LoopHalf.ListChangedReads(new(folder), bundle, cancel);
        }

        return [.. names.Select(Violation.Shorten)];
    }

    private ChosenSweep Continue(SweepFile file, SweepCall call, RecordedSweep old)
    {
        var spec = source.Continue(file, old);
        spec = old.IsFinished ? ResolvedSpec.Of(SettingChanges.WithResourcesOf(spec.Given, old.Sweep.Spec)) : spec;
        return new(old.Id, spec, call) { Finished = NeedsNoServer(old, spec.Given) ? old.Sweep : null };
    }

    private ChosenSweep KeepTrials(SweepFile file, SweepCall call, RecordedSweep old) =>
        new(old.Id, source.Continue(file, old), call) { Continues = old.Sweep.Status.SubmittedAt };

    private async Task<ChosenSweep> BeginAsync(SweepFile file, SweepCall call, List<Sweep> all)
    {
        var spec = await source.BeginAsync(file, trainsHere: sweeps.Folder is not null, terminal, cancel);
        return new(ChosenId ?? FindFreeId(CreateId(spec.Given.Name, call), all), spec, call);
    }

    private string FindFreeId(string first, List<Sweep> all) =>
        Enumerable
            .InfiniteSequence(2, 1)
            .Select(number => $"{first}-{number}")
            .Prepend(first)
            .First(id => !all.Exists(sweep => sweep.Id == id) && !HasFolder(id));

    /// <summary>A sweep that can't be read isn't listed, but keeps its id.</summary>
    private bool HasFolder(string id) =>
        sweeps.Folder is { } results && File.Exists(new ResultsLayout(results).GetSweep(id).SpecPath);

    /// <summary>Returns true if a sweep has succeeded, and a server would neither refuse the call, nor note new places, nor miss a checkpoint.</summary>
    private bool NeedsNoServer(RecordedSweep old, SweepSpec spec)
    {
        var (sweep, recorded) = old;
        return sweep.Status is { State: State.Succeeded, Counts: not null }
            && sweeps.Reader is { } reader
            && SweepFiles.ShowSuccess(new(sweep.Status.Results)) // a server completes the files after a kill
            && recorded != SweepCall.None // a server compares the images
            && !sweep.Spec.Trial.HasStartFrom // a server verifies that checkpoint
            && recorded.Move(sweep.Spec, spec).Places.SequenceEqual(recorded.Places)
            && DatasetFields.PathsIn(sweep.Spec).SequenceEqual(DatasetFields.PathsIn(spec))
            && sweep.Status.Trials.All(trial =>
                trial.State != State.Succeeded
                || (trial.Checkpoint is { } found && found.StateSha256 == reader.Find(trial.Id).Checkpoint?.StateSha256)
            );
    }

    private void Explain(ChosenSweep chosen, CallDecision decision, RecordedSweep? old)
    {
        if (decision.Reason is not { } reason)
        {
            return;
        }

        terminal.WriteNotice(
            decision.Action switch
            {
                CallAction.Begin => $"training anew as {chosen.Id}: {reason}",
                CallAction.KeepTrials =>
                    $"{reason}. Its trials continue from the weights of their checkpoints if their proofs hold",
                CallAction.Stop => reason,
                CallAction.Continue =>
                    $"{reason}, and this call {(old!.IsFinished ? "returns its result" : "continues it")}: {DescribeComparison(chosen, old)}",
            }
        );
    }

    private static string DescribeComparison(ChosenSweep chosen, RecordedSweep old)
    {
        var compared = TrainingHalf.Of(chosen.Spec).DescribeComparedData(chosen.Call!.Step, old.Call.Step);
        var moves = chosen
            .Call.ListChangedInputs(old.Call)
            .Select(input => $"; it takes {input.Value} for the new place of {input.Name}");
        return $"divco has found no change in the code, the settings or the data, and has compared {compared}{string.Concat(moves)}";
    }

    /// <summary>Says how to finish the last sweep with the call's name, if the user has interrupted it and then changed a setting.</summary>
    private async Task MentionInterruptedAsync(ChosenSweep chosen, List<Sweep> all)
    {
        var last = (await ListNamesakesAsync(all, chosen.Spec)).MaxBy(sweep => sweep.Status.SubmittedAt);
        if (last is { Status.State: State.Stopped or State.Interrupted })
        {
            var command = SweepLocation.CreateCommands(source.CommandLine).Format($"resume {last.Id}");
            terminal.WriteNotice(
                $"training anew as {chosen.Id}: {last.Id} is unfinished, and has other settings. To finish it instead, run {command}"
            );
        }
    }
}
