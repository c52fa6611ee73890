using System.Collections.Concurrent;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Loops;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;

namespace DivCo.Workers;

/// <summary>
/// Checks a sweep's step as a worker will run it: a child Python creates it for the first trial, and calls each method once. Then
/// <see cref="MetricCheck"/> follows. <c>divco validate</c> and <c>run</c> use this class, so they accept the same steps.
/// </summary>
/// <param name="devices">The step runs on one of these devices.</param>
internal sealed class PythonStepCheck(DeviceChoice devices, Terminal terminal, CancellationToken cancel)
{
    private const int ShownLines = 30;

    /// <summary>The time for a child that only constructs the step, and reads a few examples.</summary>
    private static readonly TimeSpan _datasetDeadline = TimeSpan.FromMinutes(5);

    /// <summary>
    /// True to check the metrics again, and to show what the child prints. Otherwise the output only appears after an error,
    /// because the training will print it again.
    /// </summary>
    public bool IsThorough { get; init; }

    /// <inheritdoc cref="ChildHost.Instructions"/>
    public string? Instructions { get; init; } = CpuInstructions.Wanted;

    /// <summary>The results folder, which knows the GPUs of other runs. Null for the usual one.</summary>
    public string? Results { get; init; }

    /// <summary>True if a server of this command will train the sweep. Its first trial then continues in the check's child.</summary>
    public bool KeepsChild { get; init; }

    private static string? DataRoot => Environment.GetEnvironmentVariable(KnownDataset.RootVariable);

    /// <summary>Returns the settings of a trial whose code this user trusts.</summary>
    /// <exception cref="CommandException">The step's bundle is damaged.</exception>
    public static TrainingConfig Parse(TrialSpec trial) => TrainingConfig.Parse(trial, BundleStore.LocateTrusted);

    /// <summary>Opens a trial's training rows. Null if they come from its step.</summary>
    /// <exception cref="DatasetException">This machine doesn't have them, or they are damaged.</exception>
    public static Dataset? OpenRows(TrainingConfig config, TrialSpec trial) =>
        trial.HasModule ? null : DatasetCatalog.Open(config, Split.Train, DataRoot);

    /// <returns>The sweep file, with the errors, the warnings and the summary of its steps.</returns>
    public async Task<SweepFile> RunAsync(SweepFile file)
    {
        file = await CountImagesAsync(file, cancel);
        if (file.Errors.Count > 0)
        {
            return file;
        }

        file = TrainingWay.Of(file.Spec) == TrainingWay.Python ? await CheckStepsAsync(file) : file;
        return await Computation.RunAsync(() => MetricCheck.Run(file, IsThorough, cancel), cancel);
    }

    /// <summary>
    /// Observes a sweep's steps without a rehearsal, because a cluster will run them. Only wrong settings and bad examples are errors; any other failure here is a warning.
    /// </summary>
    /// <param name="file">A sweep without errors.</param>
    public static async Task<SweepFile> ObserveAsync(SweepFile file, Terminal terminal, CancellationToken cancel)
    {
        file = await CountImagesAsync(file, cancel);
        if (file.Errors.Count > 0 || TrainingWay.Of(file.Spec) != TrainingWay.Python)
        {
            return file;
        }

        foreach (var trial in SelectTrials(file))
        {
            file = await Computation.RunAsync(() => CheckWithoutRehearsal(file, trial, terminal, cancel), cancel);
        }

        return file;
    }

    /// <summary>Returns the files and environment variables that any trial of an earlier sweep has read, and that differ now.</summary>
    /// <param name="file">A checked sweep without errors.</param>
    public static IReadOnlyList<string> ListChangedReads(SweepFile file, SweepFolder earlier, CancellationToken cancel)
    {
        var bundle = PythonStepFields
            .ListSteps(file.Spec)
            .Select(step => BundleStore.Find(step.Value))
            .FirstOrDefault();
        try
        {
            return bundle is null
                ? []
                : [.. PythonStepInputs.ListChanged(earlier, bundle, cancel).Select(read => read.Name)];
        }
        catch (ChildException)
        {
            return [$"its {Path.GetFileName(earlier.Reads)}, which can't be compared"];
        }
    }

    private static ChildHost CreateHost(Gpu? gpu, string? instructions, Resources? resources) =>
        new(ChildHardware.DescribeClass(gpu?.Hardware, instructions))
        {
            Instructions = instructions,
            Gpu = gpu?.Id,
            DataloaderWorkers = ChildHost.ReadDataloaderWorkers(resources),
        };

    private static async Task<SweepFile> CountImagesAsync(SweepFile file, CancellationToken cancel) =>
        file.Errors.Count == 0 && EpochFields.LackRows(file.Spec)
            ? await Computation.RunAsync(() => LoaderCheck.CountImages(file), cancel)
            : file;

    /// <summary>Returns a trial for each step. The first is the sweep's trial 0, so that it can go on in the check's child.</summary>
    private static List<TrialSpec> SelectTrials(SweepFile file)
    {
        var first = TrialSearch.PredictFirst(file.Resolved.Complete);
        return [.. CheckedTrials.Select(file.Resolved).Prepend(first).DistinctBy(trial => trial.Module)];
    }

    private static string FindField(SweepFile file, TrialSpec trial) =>
        PythonStepFields.ListSteps(file.Spec).First(step => step.Value == trial.Module).Field;

    private static SweepFile CheckWithoutRehearsal(
        SweepFile file,
        TrialSpec trial,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var field = FindField(file, trial);
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(_datasetDeadline);
        var host = new ChildHost(HardwareClass: "")
        {
            DataloaderWorkers = ChildHost.ReadDataloaderWorkers(file.Spec.Resources),
            Alerted = alert => Warn(terminal, alert),
            Kill = deadline.Token,
        };
        try
        {
            var step = PythonStepInputs.Observe(Parse(trial), host, cancel);
            file = CheckLoader(file, trial, step.Loader, cancel);
            file = AddObservations(file, step.Observations) with { Validates = file.Validates || step.Validates };
            var needsStep = !step.Validates && GoalCheck.IsSearchWithoutGoal(file.Resolved);
            return GoalCheck.Apply(file, step.Validates, needsStep ? TryFirstStep(trial, host, cancel) : null);
        }
        catch (ChildException e) when (e.IsBadRow)
        {
            return file.With([new(field, e.Message)], []);
        }
        catch (ChildException e)
        {
            var bundle = CodeBundle.Read(BundleStore.LocateTrusted(trial.Module));
            var warning = $"its files and its Dataset weren't checked on this machine: {e.Message.Split('\n')[0]}";
            file = AddObservations(file, new(bundle.Observations)).With([], [new(field, warning)]);
            return GoalCheck.RefuseIfUnknown(file);
        }
        catch (TrainingConfigException e)
        {
            return file.With(SplitErrors(e, field), []);
        }
    }

    /// <summary>Rehearses the first step on the CPU. Null if this machine can't.</summary>
    private static GoalCheck.FirstStep? TryFirstStep(TrialSpec trial, ChildHost host, CancellationToken cancel)
    {
        try
        {
            using var replica = new PythonReplica(Parse(trial), host, cancel);
            return new(replica.LossNames, replica.OptimizerCount);
        }
        catch (ChildException)
        {
            return null;
        }
    }

    private static SweepFile CheckLoader(SweepFile file, TrialSpec trial, LoaderSpec? found, CancellationToken cancel)
    {
        return LoaderCheck.Apply(file, trial, found, ObserveBatchSize);

        int? ObserveBatchSize(TrialSpec other)
        {
            using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
            deadline.CancelAfter(_datasetDeadline);
            var host = CreateHost(gpu: null, CpuInstructions.Wanted, file.Spec.Resources) with
            {
                Kill = deadline.Token,
            };
            try
            {
                return PythonStepInputs.ObserveBatchSize(Parse(other), host, cancel);
            }
            catch (Exception e) when (e is ChildException or TrainingConfigException)
            {
                return null; // that trial will report its error
            }
        }
    }

    private static void Warn(Terminal terminal, string alert) =>
        terminal.Write(new Message(MessageKind.Warning, $"the module {alert}"));

    private static SweepFile AddObservations(SweepFile file, StepObservations observations) =>
        file with
        {
            Observations = file.Observations?.Join(observations) ?? observations,
        };

    private static IEnumerable<Violation> SplitErrors(TrainingConfigException errors, string field) =>
        errors.Message.Split('\n').Select(line => CodePacker.SplitField(line.TrimEnd('.'), field));

    private async Task<SweepFile> CheckStepsAsync(SweepFile file)
    {
        var (slots, _, _) = await LocalMachine.FindAsync(devices, cancel, TrialRuntime.Python);
        var device = new CheckDevice(Results, TrialRuntime.Python, terminal, cancel);
        foreach (var trial in SelectTrials(file))
        {
            file = await device.RunAsync(slots, (gpu, kill) => Check(file, trial, gpu, slots.Count, kill));
        }

        return file;
    }

    private static IEnumerable<Violation> CheckSampler(SweepSpec spec, Rehearsal rehearsal)
    {
        if (rehearsal is { HasSampler: true, Loader: null } && spec.Parameters.ContainsKey("batch_size"))
        {
            yield return new(
                "parameters.batch_size",
                "can't be searched, because batch_sampler chooses the examples; search an argument of main from which it creates the sampler"
            );
        }
    }

    private SweepFile Check(SweepFile file, TrialSpec trial, Gpu? gpu, int deviceCount, CancellationToken kill)
    {
        var field = FindField(file, trial);
        ConcurrentQueue<string> printed = [];
        using var deadline = new CheckDeadline(kill);
        try
        {
            var resources = file.Resolved.Complete.Resources;
            var host = CreateHost(gpu, Instructions, resources) with
            {
                Printed = IsThorough ? terminal.WriteNotice : Keep,
                Warned = warning => file = file.With([], [new(field, warning)]),
                Alerted = alert => Warn(terminal, alert),
                Results = Results is null ? null : Path.GetFullPath(Results),
                Kill = deadline.Kill,
                Monitor = deadline.Monitor,
            };
            var rehearsal = Rehearse(trial, host, keepsChild: KeepsChild && SelectTrials(file).Count == 1);
            if (KeepsChild)
            {
                var workers = Math.Min(WorkerCount.FindLeast(resources), deviceCount);
                rehearsal.Memory.ThrowIfAbove(HostMemory.JobBytes, workers);
            }

            file = CheckLoader(file, trial, rehearsal.Loader, cancel);
            file = AddObservations(file, rehearsal.Observations);
            var name = UploadName.Split(trial.Module).Name;
            var summary = rehearsal.Summary.Select(line => $"{name}: {line}");
            file = file with { Validates = file.Validates || rehearsal.Validates };
            file = file with { StepSummary = [.. file.StepSummary, .. summary] };
            file = GoalCheck.Apply(file, rehearsal.Validates, rehearsal.First);
            return file.With(
                CheckSampler(file.Spec, rehearsal),
                rehearsal.Warnings.Select(warning => CodePacker.SplitField(warning, field))
            );
        }
        catch (ChildException e) when (deadline.HasExpired)
        {
            printed.ToList().ForEach(terminal.WriteNotice);
            return file.With([new(field, deadline.Explain(e))], []);
        }
        catch (ChildException e) when (gpu is not null && e.Fault is ChildFault.OutOfMemory or ChildFault.Device)
        {
            // A training may be using the GPU's memory. That says nothing about the step.
            return CheckWithoutRehearsal(file, trial, terminal, cancel)
                .With([], [new(field, $"wasn't checked, because it couldn't use cuda:{gpu.Number}: {e.Message}")]);
        }
        catch (ChildException e)
        {
            // The message of a crash has the last lines already.
            printed.Where(_ => e.Fault != ChildFault.Crash).ToList().ForEach(terminal.WriteNotice);
            return file.With([CodePacker.SplitField(e.Message, field)], []);
        }
        catch (TrainingConfigException e)
        {
            return file.With(SplitErrors(e, field), []);
        }

        void Keep(string line)
        {
            printed.Enqueue(line);
            _ = printed.Count > ShownLines && printed.TryDequeue(out _);
        }
    }

    private Rehearsal Rehearse(TrialSpec trial, ChildHost host, bool keepsChild)
    {
        using var replica = new PythonReplica(Parse(trial), host, cancel);
        var observations = PythonStepInputs.Observe(replica);
        if (keepsChild)
        {
            replica.KeepForFirstTrial();
        }

        return new(
            replica.Summary,
            replica.Warnings,
            new(replica.LossNames, replica.OptimizerCount),
            replica.Validates,
            replica.HasSampler,
            replica.Loader,
            observations,
            replica.Memory
        );
    }

    private sealed record Rehearsal(
        IReadOnlyList<string> Summary,
        IReadOnlyList<string> Warnings,
        GoalCheck.FirstStep First,
        bool Validates,
        bool HasSampler,
        LoaderSpec? Loader,
        StepObservations Observations,
        StepMemory Memory
    );
}
