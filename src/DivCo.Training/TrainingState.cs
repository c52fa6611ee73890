using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.History;
using DivCo.Training.Rules;
using DivCo.Training.Steps;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training;

/// <summary>
/// The complete trained state of a trial: weights, running statistics, optimizer moments, and the number of updates. During a run, only
/// <see cref="Apply"/> and <see cref="Commit"/> change it. These methods do no I/O, because I/O could fail halfway.
/// </summary>
internal sealed class TrainingState : IDisposable
{
    private static readonly Scalar _momentum = 0.1.ToScalar();
    private static readonly Scalar _rest = 0.9.ToScalar();

    private readonly Dictionary<FlatTensors, Adam> _optimizers = [];

    /// <summary>For each update, its tensors in groups whose optimizers have equal settings. A GPU trains each group with one kernel.</summary>
    private readonly IGrouping<OptimizerConfig, FlatTensors>[][] _groups;
    private readonly RunningAverage _average;
    private readonly List<(int Update, UpdateLosses Losses)> _pending = [];
    private readonly Dictionary<(int Update, bool HasContrast), Tensor> _lossValues = [];
    private readonly StepBackup _backup;
    private TrainingHistory _history = TrainingHistory.Empty;

    /// <summary>The part of the state that isn't in tensors, at the time of the backup. Null if there is no backup.</summary>
    private Progress? _backedUp;

    public TrainingState(GanTask task)
    {
        Task = task;
        foreach (var tensors in task.Updates.SelectMany(update => update.Trained).Distinct())
        {
            _optimizers.Add(tensors, new Adam(GetOptimizer(tensors), tensors));
        }

        _groups = [.. task.Updates.Select(update => update.Trained.GroupBy(GetOptimizer).ToArray())];
        _average = new RunningAverage(task.Generating, task.Config.GetOptimizer(TrainedNetworks.Generator).Average);
        Canonical = new CanonicalState(new CanonicalFile(Weights), new CanonicalFile(Moments));
        _backup = new StepBackup(task.Device);
    }

    public GanTask Task { get; }

    /// <summary>
    /// All tensors from which images and losses are computed, and the running averages of the tensors that generate images. Each group has the suffix
    /// that its tensors' names have in checkpoints.
    /// </summary>
    public IEnumerable<(FlatTensors Tensors, string Suffix)> Weights =>
        [
            .. Task.State.Select(tensors => (tensors, "")),
            .. _average.Tensors.Select(tensors => (tensors, TrainingSnapshot.AverageSuffix)),
        ];

    /// <summary>The tensors from which images are generated. If there is a running average, it replaces the trained weights.</summary>
    public IReadOnlyList<FlatTensors> Generating =>
        [.. Task.State.Select(tensors => _average.Find(tensors) ?? tensors)];

    /// <summary>The moments of all optimisers, with the suffixes of their names in checkpoints.</summary>
    public IEnumerable<(FlatTensors Tensors, string Suffix)> Moments =>
        _optimizers.Values.SelectMany(optimizer => optimizer.Moments);

    /// <summary>The tensors of the state as files.</summary>
    public CanonicalState Canonical { get; }

    /// <inheritdoc cref="Replica.History"/>
    public TrainingHistory History
    {
        get
        {
            // Several threads may read the state while the replica isn't changing.
            lock (_pending)
            {
                var none = new Dictionary<string, double>();
                var records = _pending.Select(pending => new UpdateRecord(
                    Step,
                    Task.Updates[pending.Update].LossName,
                    UpdateOutcome.Applied,
                    pending.Losses.Read(),
                    none,
                    none
                ));
                _history = _history.Add([.. records]);
                _pending.Clear();
                return _history;
            }
        }
        set => _history = value;
    }

    /// <inheritdoc cref="Replica.KnownSkips"/>
    public SkipHistory KnownSkips => _history.Skips;

    /// <summary>Number of updates since the trial began.</summary>
    public long Updates { get; private set; }

    /// <summary>Number of completed steps.</summary>
    public int Step => (int)(Updates / Task.Updates.Count);

    /// <summary>Position of the next update within its step. 0 between two steps.</summary>
    public int Next => (int)(Updates % Task.Updates.Count);

    /// <summary>
    /// Applies the result of an update to the tensors, with the learning rate of the step that the task has begun. It only launches kernels, which
    /// are the same in every step, so a CUDA graph can contain it. <see cref="Commit"/> must follow.
    /// </summary>
    /// <param name="index">Position of the update within its step.</param>
    /// <returns>The update's losses, in memory that only the same update of a later step overwrites.</returns>
    public UpdateLosses Apply(int index, UpdateSum sum)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var update = Task.Updates[index];
        Train(index, sum.Gradient);
        foreach (var ((tensors, _), mean) in update.RunningStatistics.Zip(sum.NormStatistics))
        {
            UpdateStatistics(tensors, mean);
        }

        var key = (index, sum.Losses.HasContrast);
        if (!_lossValues.TryGetValue(key, out var values))
        {
            values = Task.Device.Empty(sum.Losses.Values.shape, float64).DetachFromDisposeScope();
            _lossValues.Add(key, values);
        }

        values.copy_(sum.Losses.Values);
        return sum.Losses with { Values = values };
    }

    /// <summary>
    /// Counts the next update, after the kernels of <see cref="Apply"/> were launched. After a step's last update, it also changes the running
    /// average. That stays out of CUDA graphs, because its factor depends on the step.
    /// </summary>
    /// <param name="losses">The result of <see cref="Apply"/>.</param>
    public void Commit(UpdateLosses losses)
    {
        if (Task.Inputs.Step != Step)
        {
            throw new InvalidOperationException(
                $"can't commit an update of step {Step}; the task has begun step {Task.Inputs.Step}."
            );
        }

        var index = Next;
        _pending.RemoveAll(pending => pending.Update == index && pending.Losses.HasContrast == losses.HasContrast);
        _pending.Add((index, losses));
        Updates++;
        if (Next == 0)
        {
            _average.Add(Step);
        }
    }

    /// <summary>Lets <see cref="TryUndoStep"/> return to the current state during the next step. Call it between two steps, on a GPU.</summary>
    public void BackUp()
    {
        var early = Task.Updates.SkipLast(1).ToList();
        var trained = early.SelectMany(update => update.Trained).Distinct().ToList();
        var moments = trained.SelectMany(tensors => _optimizers[tensors].Moments).Select(group => group.Tensors);
        var statistics = early.SelectMany(update => update.RunningStatistics).Select(running => running.Tensors);
        var losses = _lossValues.Where(values => values.Key.Update < early.Count).Select(values => values.Value);
        var buffers = trained.Concat(moments).Concat(statistics).Distinct().Select(tensors => tensors.Buffer);

        _backedUp = null;
        if (_backup.TrySave([.. buffers, .. losses]))
        {
            _backedUp = new Progress(Step, _history, [.. _pending]);
        }
    }

    /// <summary>If the state is in the middle of a step, returns to the step's beginning.</summary>
    /// <returns>False if the state stays in the middle of the step, because it has no backup from before the step.</returns>
    public bool TryUndoStep()
    {
        if (Next == 0)
        {
            return true;
        }

        if (_backedUp is not { } before || before.Step != Step)
        {
            return false;
        }

        _backup.Restore();
        SetProgress(Updates - Next, before.History);
        _pending.AddRange(before.Pending);
        return true;
    }

    /// <summary>Overwrites the state with that at the start of a trial.</summary>
    public void Reset(ulong seed)
    {
        InitialWeights.Draw(Task.State, seed);
        foreach (var weights in Task.Generating)
        {
            _average.Find(weights)?.CopyFrom(weights);
        }

        foreach (var (moments, _) in Moments)
        {
            moments.Clear();
        }

        SetProgress(0, TrainingHistory.Empty);
    }

    /// <summary>Sets the number of updates and the losses, after all tensors were overwritten.</summary>
    public void SetProgress(long updates, TrainingHistory history)
    {
        _pending.Clear();
        Updates = updates;
        _history = history;
        _backedUp = null;
    }

    public void Dispose()
    {
        foreach (var optimizer in _optimizers.Values)
        {
            optimizer.Dispose();
        }

        foreach (var values in _lossValues.Values)
        {
            values.Dispose();
        }

        _backup.Dispose();
        _average.Dispose();
        Task.Dispose();
    }

    /// <summary>Changes the running statistics of the trained networks after an update. <see cref="StateUpdate"/> determines how.</summary>
    private static void UpdateStatistics(FlatTensors tensors, Tensor mean)
    {
        var layout = tensors.Layout;
        if (layout.Tensors.All(tensor => tensor.Update == StateUpdate.MovingAverage))
        {
            tensors.Buffer.mul_(_rest).add_(mean, _momentum);
            return;
        }

        for (var i = 0; i < layout.Tensors.Count; i++)
        {
            var kept = tensors.Buffer.narrow(0, layout.Offsets[i], layout.Tensors[i].Length);
            var given = mean.narrow(0, layout.Offsets[i], layout.Tensors[i].Length);
            _ = layout.Tensors[i].Update switch
            {
                StateUpdate.Sum => kept.add_(given, Layers.One),
                _ => kept.mul_(_rest).add_(given, _momentum),
            };
        }
    }

    private OptimizerConfig GetOptimizer(FlatTensors tensors) => Task.Config.GetOptimizer(Task.GetNetwork(tensors));

    private void Train(int index, Tensor gradient)
    {
        var gradients = Task.Device.ComputeExactly(() => Clip(Task.Updates[index], gradient));
        var numbers = Task.Inputs.GetOrCreate(nameof(Adam), NumbersOf)[0];
        var offset = _groups.Take(index).SelectMany(groups => groups).Sum(group => 1 + group.Count());
        foreach (var group in _groups[index])
        {
            Adam.Step(
                [.. group.Select(tensors => _optimizers[tensors])],
                [.. group.Select(tensors => gradients[tensors])],
                numbers.narrow(0, offset, 1 + group.Count())
            );
            offset += 1 + group.Count();
        }
    }

    /// <summary>Divides an update's gradient among its tensors, and limits the norm of each network's part.</summary>
    private Dictionary<FlatTensors, Tensor> Clip(GanUpdate update, Tensor gradient)
    {
        var parts = gradient.split([.. update.Trained.Select(tensors => (long)tensors.Layout.Length)]);
        Dictionary<FlatTensors, Tensor> gradients = [];
        foreach (var network in update.Trained.Zip(parts).GroupBy(part => Task.GetNetwork(part.First)))
        {
            var limit = Task.Config.GetOptimizer(network.Key).ClipNorm;
            var clipped = GradientClipping.Apply([.. network.Select(part => part.Second)], limit);
            foreach (var (position, (tensors, _)) in network.Index())
            {
                gradients[tensors] = clipped[position];
            }
        }

        return gradients;
    }

    /// <summary>Returns the learning rates and update counts that Adam needs for all updates of a step, in host memory.</summary>
    private Tensor[] NumbersOf(int step)
    {
        List<double> numbers = [];
        foreach (var (index, groups) in _groups.Index())
        {
            foreach (var group in groups)
            {
                numbers.Add(group.Key.GetRate(step));
                numbers.AddRange(group.Select(tensors => (double)CountUpdates(tensors, step, index)));
            }
        }

        return [Adam.CreateNumbers(Task.Device, [.. numbers])];
    }

    /// <summary>Returns the number of updates that have trained some tensors, up to and including an update of a step.</summary>
    private long CountUpdates(FlatTensors tensors, int step, int index)
    {
        var perStep = Task.Updates.Count(update => update.Trained.Contains(tensors));
        return ((long)step * perStep) + Task.Updates.Take(index + 1).Count(update => update.Trained.Contains(tensors));
    }

    /// <param name="Pending">The losses that were still on the device.</param>
    private sealed record Progress(
        int Step,
        TrainingHistory History,
        (int Update, UpdateLosses Losses)[] Pending
    );
}
