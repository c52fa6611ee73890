using System.Collections.Concurrent;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Loops;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>Checks a sweep's loop as a worker will run it: a child Python creates it for the first trial, and rehearses one step.</summary>
internal sealed class LoopCheck(ICheckHost command, CancellationToken cancel)
{
    private const int ShownLines = 30;

    /// <summary>The time for a child that only constructs the step, and reads a few examples.</summary>
    private static readonly TimeSpan _datasetDeadline = TimeSpan.FromMinutes(5);

    /// <returns>The sweep, with the errors, the warnings and the summary of its loops.</returns>
    public async Task<CheckedSweep> RunAsync(CheckedSweep sweep)
    {
        var devices = await command.FindDevicesAsync(TrialRuntime.Python);
        foreach (var trial in SelectTrials(sweep))
        {
            sweep = await command.RunOnDeviceAsync(devices, TrialRuntime.Python, (gpu, kill) =>
                Check(sweep, trial, gpu, devices.Count, kill)
            );
        }

        // An interruption kills the child, which isn't the loop's fault.
        cancel.ThrowIfCancellationRequested();
        return sweep;
    }

    /// <summary>
    /// Observes a sweep's loops without a rehearsal, because a cluster will run them. Only wrong settings and bad examples are errors; any other failure here is a warning.
    /// </summary>
    public async Task<CheckedSweep> ObserveAsync(CheckedSweep sweep)
    {
        foreach (var trial in SelectTrials(sweep))
        {
            sweep = await Computation.RunAsync(() => CheckWithoutRehearsal(sweep, trial), cancel);
        }

        return sweep;
    }

    private static ChildHost CreateHost(Gpu? gpu, string? instructions, Resources? resources) =>
        new(ChildHardware.DescribeClass(gpu?.Hardware, instructions))
        {
            Instructions = instructions,
            Gpu = gpu?.Id,
            DataloaderWorkers = ChildHost.ReadDataloaderWorkers(resources),
        };

    /// <summary>Returns a trial for each loop. The first is the sweep's trial 0, so that it can go on in the check's child.</summary>
    private List<TrialSpec> SelectTrials(CheckedSweep sweep)
    {
        var first = command.PredictFirst(sweep.Resolved.Complete);
        return [.. CheckedTrials.Select(sweep.Resolved).Prepend(first).DistinctBy(trial => trial.Module)];
    }

    private static string FindField(CheckedSweep sweep, TrialSpec trial) =>
        PythonStepFields.ListSteps(sweep.Spec).First(step => step.Value == trial.Module).Field;

    private CheckedSweep CheckWithoutRehearsal(CheckedSweep sweep, TrialSpec trial)
    {
        var field = FindField(sweep, trial);
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(_datasetDeadline);
        var host = new ChildHost(HardwareClass: "")
        {
            DataloaderWorkers = ChildHost.ReadDataloaderWorkers(sweep.Spec.Resources),
            Alerted = Warn,
            Kill = deadline.Token,
        };
        try
        {
            var step = PythonStepInputs.Observe(Parse(sweep, trial), host, cancel);
            sweep = CheckLoader(sweep, trial, step.Loader);
            sweep = AddObservations(sweep, step.Observations) with { Validates = sweep.Validates || step.Validates };
            var needsStep = !step.Validates && GoalCheck.IsSearchWithoutGoal(sweep.Resolved);
            return GoalCheck.Apply(sweep, step.Validates, needsStep ? TryFirstStep(Parse(sweep, trial), host) : null);
        }
        catch (ChildException e) when (e.IsBadRow)
        {
            return sweep.With([new(field, e.Message)], []);
        }
        catch (ChildException e)
        {
            var bundle = CodeBundle.Read(command.LocateTrusted(trial.Module));
            var warning = $"its files and its Dataset weren't checked on this machine: {e.Message.Split('\n')[0]}";
            sweep = AddObservations(sweep, new(bundle.Observations)).With([], [new(field, warning)]);
            return GoalCheck.RefuseIfUnknown(sweep);
        }
        catch (TrainingConfigException e)
        {
            return sweep.With(SplitErrors(e, field), []);
        }
    }

    /// <summary>Rehearses the first step on the CPU. Null if this machine can't.</summary>
    private GoalCheck.FirstStep? TryFirstStep(TrainingConfig config, ChildHost host)
    {
        try
        {
            using var replica = new PythonReplica(config, host, cancel);
            return new(replica.LossNames, replica.OptimizerCount);
        }
        catch (ChildException)
        {
            return null;
        }
    }

    private CheckedSweep CheckLoader(CheckedSweep sweep, TrialSpec trial, LoaderSpec? found)
    {
        return LoaderCheck.Apply(sweep, trial, found, ObserveBatchSize);

        int? ObserveBatchSize(TrialSpec other)
        {
            using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
            deadline.CancelAfter(_datasetDeadline);
            var host = CreateHost(gpu: null, CpuInstructions.Wanted, sweep.Spec.Resources) with
            {
                Kill = deadline.Token,
            };
            try
            {
                return PythonStepInputs.ObserveBatchSize(Parse(sweep, other), host, cancel);
            }
            catch (Exception e) when (e is ChildException or TrainingConfigException)
            {
                return null; // that trial will report its error
            }
        }
    }

    private static CheckedSweep AddObservations(CheckedSweep sweep, StepObservations observations) =>
        sweep with
        {
            Observations = sweep.Observations?.Join(observations) ?? observations,
        };

    private static IEnumerable<Violation> SplitErrors(TrainingConfigException errors, string field) =>
        errors.Message.Split('\n').Select(line => Violation.Parse(line.TrimEnd('.'), field));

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

    private CheckedSweep Check(CheckedSweep sweep, TrialSpec trial, Gpu? gpu, int deviceCount, CancellationToken kill)
    {
        var field = FindField(sweep, trial);
        ConcurrentQueue<string> printed = [];
        using var deadline = new CheckDeadline(command.StallMinutes, kill);
        try
        {
            var resources = sweep.Resolved.Complete.Resources;
            var host = CreateHost(gpu, command.Instructions, resources) with
            {
                Printed = command.IsThorough ? command.WriteNotice : Keep,
                Warned = warning => sweep = sweep.With([], [new(field, warning)]),
                Alerted = Warn,
                Results = command.Results is null ? null : Path.GetFullPath(command.Results),
                Kill = deadline.Kill,
                Monitor = deadline.Monitor,
            };
            var keepsChild = command.KeepsChild && SelectTrials(sweep).Count == 1;
            var rehearsal = Rehearse(Parse(sweep, trial), host, keepsChild);
            if (command.KeepsChild)
            {
                var workers = Math.Min(WorkerCount.FindLeast(resources), deviceCount);
                rehearsal.Memory.ThrowIfAbove(HostMemory.JobBytes, workers);
            }

            sweep = CheckLoader(sweep, trial, rehearsal.Loader);
            sweep = AddObservations(sweep, rehearsal.Observations);
            var name = UploadName.Split(trial.Module).Name;
            var summary = rehearsal.Summary.Select(line => $"{name}: {line}");
            sweep = sweep with { Validates = sweep.Validates || rehearsal.Validates };
            sweep = sweep with { StepSummary = [.. sweep.StepSummary, .. summary] };
            sweep = GoalCheck.Apply(sweep, rehearsal.Validates, rehearsal.First);
            return sweep.With(
                CheckSampler(sweep.Spec, rehearsal),
                rehearsal.Warnings.Select(warning => Violation.Parse(warning, field))
            );
        }
        catch (ChildException e) when (deadline.HasExpired)
        {
            printed.ToList().ForEach(command.WriteNotice);
            return sweep.With([new(field, deadline.Explain(e))], []);
        }
        catch (ChildException e) when (gpu is not null && e.Fault is ChildFault.OutOfMemory or ChildFault.Device)
        {
            // A training may be using the GPU's memory. That says nothing about the step.
            return CheckWithoutRehearsal(sweep, trial)
                .With([], [new(field, $"wasn't checked, because it couldn't use cuda:{gpu.Number}: {e.Message}")]);
        }
        catch (ChildException e)
        {
            // The message of a crash has the last lines already.
            printed.Where(_ => e.Fault != ChildFault.Crash).ToList().ForEach(command.WriteNotice);
            return sweep.With([Violation.Parse(e.Message, field)], []);
        }
        catch (TrainingConfigException e)
        {
            return sweep.With(SplitErrors(e, field), []);
        }

        void Keep(string line)
        {
            printed.Enqueue(line);
            _ = printed.Count > ShownLines && printed.TryDequeue(out _);
        }
    }

    private Rehearsal Rehearse(TrainingConfig config, ChildHost host, bool keepsChild)
    {
        using var replica = new PythonReplica(config, host, cancel);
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

    private TrainingConfig Parse(CheckedSweep sweep, TrialSpec trial)
    {
        var config = TrainingConfig.Parse(trial).LocateFiles(command.LocateTrusted);
        return config with { Step = config.Step! with { Rules = sweep.Rules } };
    }

    private void Warn(string alert) => command.WriteWarning($"the loop {alert}");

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
