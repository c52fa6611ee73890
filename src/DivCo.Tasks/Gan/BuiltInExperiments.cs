using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The experiments with a skipped update of a built-in task. They compute all shards on one device, with a copy of the task. So they don't
/// touch the state.
/// </summary>
internal sealed class BuiltInExperiments : FaultExperiments
{
    private readonly GanTask _task;
    private readonly UpdateRunner _runner;
    private readonly SkipHistory _skips;

    private BuiltInExperiments(
        GanTask task,
        UpdateRunner runner,
        SkippedUpdate skip,
        SkipHistory skips,
        Deadline deadline
    )
        : base(skip.Step, skip.Update, task.Config, deadline)
    {
        _task = task;
        _runner = runner;
        _skips = skips;
    }

    protected override bool HasTrained => base.HasTrained || _task.Updates[0].Name != Update;

    /// <summary>A step may have several updates of one name, each with its own batch.</summary>
    private IEnumerable<GanUpdate> Updates => _task.Updates.Where(update => update.Name == Update);

    /// <summary>Finds out why an update was skipped. Call it between two steps.</summary>
    /// <exception cref="ExaminationException">The time is up, or the GPU has too little free memory.</exception>
    public static Finding Examine(TrainingState state, SkippedUpdate skip, Deadline deadline)
    {
        deadline.Check();
        var original = state.Task;
        var device = original.Device;

        // After a failed allocation, only a new process could continue.
        if (device.Gpu?.UsedMemoryShare is > 0.5 and var used)
        {
            throw new ExaminationException(
                $"it needs as much memory as the training itself, but {used * 100:0} % of the GPU's memory is in use"
            );
        }

        try
        {
            using var task = device.ComputeExactly(() =>
                TaskCatalog.CreateBlank(original.Config, original.Dataset, device)
            );
            foreach (var (copy, tensors) in task.State.Zip(original.State))
            {
                copy.CopyFrom(tensors);
            }

            using var threads = CpuThreads.Use(original.Config.Threads);
            using var alone = JoinAlone(deadline.Abort);
            using var runner = new UpdateRunner(task, alone, ActivationMemory.OneShard);
            return new BuiltInExperiments(task, runner, skip, state.KnownSkips, deadline).Run();
        }
        finally
        {
            device.ReleaseMemory();
        }
    }

    protected override bool HasFailed(int step) =>
        _skips.Recent.Any(skip => skip.Step == step && skip.Update == Update);

    protected override bool IsDue(int step) => true;

    protected override bool Fails(int step, IReadOnlyList<int> sources, int redraw)
    {
        _task.ReplaceRows([.. sources.Select(source => source - 1)]);
        return Updates.Any(update =>
        {
            using var scope = NewDisposeScope();
            return FindTarget(update, Compute(update, step + redraw)) is not null;
        });
    }

    protected override Fault? Trace()
    {
        _task.ReplaceRows([.. Enumerable.Repeat(FailedStep - 1, _task.Config.BatchSize)]);
        return Updates.Select(Trace).FirstOrDefault(fault => fault is not null);
    }

    private static Communicator JoinAlone(CancellationToken abort)
    {
        const string name = "examination";
        var quorum = new Quorum(name, epoch: 1, [name], [new Uri("http://localhost/")]);
        return new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, abort);
    }

    /// <summary>Returns the largest magnitude in each tensor of a flat buffer.</summary>
    private static IEnumerable<(string Name, double Largest)> Measure(FlatTensors tensors, Tensor values) =>
        from placed in tensors.Layout.Tensors.Zip(tensors.Layout.Offsets)
        where placed.First.Length > 0
        select (placed.First.Name, Measure(values.narrow(0, placed.Second, placed.First.Length)));

    private static double Measure(Tensor values)
    {
        using var scope = NewDisposeScope();
        return ComputeDevice.Read<float>(values.abs().max())[0];
    }

    private Fault? Trace(GanUpdate update)
    {
        using var scope = NewDisposeScope();
        using var watch = LayerWatch.Start();
        var sum = Compute(update, FailedStep);
        if (FindTarget(update, sum) is not { } target)
        {
            return null;
        }

        var losses = sum.Losses.Decode(ComputeDevice.Read<double>(sum.Losses.Values));
        List<string> terms = [.. losses.Where(loss => !double.IsFinite(loss.Value)).Select(loss => loss.Key)];
        if (terms.Count > 1)
        {
            terms.Remove(update.LossName);
        }

        if (_task.State.SelectMany(tensors => tensors.ListNonFinite()).FirstOrDefault() is { } spoiled)
        {
            return new(
                target,
                terms,
                new(FaultKind.State, $"{spoiled} already had a NaN or an infinity", IsBackward: false, [])
            );
        }

        var gradients = update.Trained.Zip(sum.SplitGradient(update), Measure).SelectMany(tensors => tensors);
        return new(target, terms, LayerFaults.FindOrigin(watch.Read(), terms, [.. gradients]));
    }

    private UpdateSum Compute(GanUpdate update, int step)
    {
        Deadline.Check();
        _task.Begin(step - 1);
        return _task.Device.ComputeExactly(() => _runner.Run(update, exchange => exchange(0)));
    }

    /// <summary>Returns the tensor for which <see cref="TrainingState.Commit"/> would skip an update. Null if it would apply it.</summary>
    private string? FindTarget(GanUpdate update, UpdateSum sum) =>
        _task.Device.ComputeExactly(() =>
        {
            var networks =
                from part in update.Trained.Zip(sum.SplitGradient(update))
                where !double.IsFinite(Measure(part.Second.dot(part.Second)))
                select $"the norm of {_task.GetNetwork(part.First)}'s gradient";
            var buffers =
                from running in update.RunningStatistics.Zip(sum.NormStatistics)
                let tensors = running.First.Tensors
                let changed = TrainingState.ComputeStatistics(tensors, running.Second)
                from tensor in Measure(tensors, changed)
                where !double.IsFinite(tensor.Largest)
                select $"the buffer {tensor.Name}";
            return networks.Concat(buffers).FirstOrDefault();
        });
}
