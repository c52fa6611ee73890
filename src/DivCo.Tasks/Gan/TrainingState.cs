using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The complete trained state of a trial: weights, running statistics, optimizer moments, and the number of updates. During a run, only
/// <see cref="Commit"/> and its two halves change it. They do no I/O, because I/O could fail halfway.
/// </summary>
internal sealed class TrainingState : IDisposable
{
    private const double Momentum = 0.1;
    private const double Rest = 0.9;

    private readonly Dictionary<FlatTensors, Adam> _optimizers = [];

    /// <summary>The names of the parameters that are <see cref="TensorSpec.IsUnused"/>.</summary>
    private readonly HashSet<string> _unused;

    private readonly RunningAverage _average;
    private readonly UpdateJournal _journal;
    private readonly StepBackup _backup;

    /// <summary>For each update, its tensors in groups whose optimizers have equal settings. A GPU trains each group with one kernel.</summary>
    private Group[][] _groups = [];

    private Timeline _timeline = Timeline.Empty;

    /// <summary>For each weight, the difference between Adam's count and <see cref="CountApplied"/>. Only a later stage has any but 0.</summary>
    private Dictionary<string, long> _countOffsets = [];

    /// <summary>The part of the state that isn't in tensors, at the time of the backup. Null if there is no backup.</summary>
    private (int Step, UpdateJournal.Snapshot Journal)? _backedUp;

    public TrainingState(GanTask task)
    {
        Task = task;
        _unused =
        [
            .. task
                .State.SelectMany(tensors => tensors.Layout.Tensors)
                .Where(one => one.IsUnused)
                .Select(one => one.Name),
        ];
        foreach (var tensors in task.Updates.SelectMany(update => update.Trained).Distinct())
        {
            _optimizers.Add(tensors, new Adam(GetOptimizer(tensors), tensors));
        }

        var decay = task.Config.GetOptimizer(TrainedNetworks.Generator).EmaDecay;
        _average = new RunningAverage(task.Generating, decay, task.Device);
        Canonical = new CanonicalState(new CanonicalFile(Weights), new CanonicalFile(Moments));
        _journal = new UpdateJournal(task);
        _backup = new StepBackup(task.Device);
        SetTimeline(Timeline.Empty);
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

    /// <inheritdoc cref="BuiltInReplica.KnownSkips"/>
    public SkipHistory KnownSkips => _journal.KnownSkips;

    /// <summary>Number of updates since the trial began.</summary>
    public long Updates { get; private set; }

    /// <summary>Number of completed steps.</summary>
    public int Step => (int)(Updates / Task.Updates.Count);

    /// <summary>Position of the next update within its step. 0 between two steps.</summary>
    public int Next => (int)(Updates % Task.Updates.Count);

    /// <summary>
    /// Applies the result of the next update to the tensors, and counts it. Skips the update as a whole if its gradient's squared norm or the new
    /// running statistics aren't finite. After a step's last update, it also changes the running average. It doesn't wait for a GPU.
    /// </summary>
    public void Commit(UpdateSum sum)
    {
        if (!Task.Inputs.HasBegun(Step))
        {
            throw new InvalidOperationException($"can't commit an update of step {Step}; the task has begun another.");
        }

        using var scope = NewDisposeScope();
        Count(Apply(Next, sum));
    }

    /// <summary>Does the half of <see cref="Commit"/> that is the same in each step. It only changes the device's memory.</summary>
    /// <param name="position">Position of the update within its step.</param>
    /// <returns>The numbers for <see cref="Count"/>. The caller's dispose scope owns their values.</returns>
    public UpdateNumbers Apply(int position, UpdateSum sum)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var update = Task.Updates[position];

        // A GPU may run short of memory here, so nothing changes yet.
        var change = Task.Device.ComputeExactly(() => Prepare(update, sum));

        var firstRate = _groups.Take(position).Sum(groups => groups.Length);
        foreach (var (number, group) in _groups[position].Index())
        {
            Adam.Step(
                [.. group.Tensors.Select(tensors => _optimizers[tensors])],
                [.. group.Tensors.Select(tensors => change.Gradients[tensors])],
                change.Rates[firstRate + number],
                change.Verdict,
                group.Parts.Contains,
                group.Settings.WeightDecay
            );
        }

        foreach (var (running, values) in update.RunningStatistics.Zip(change.Statistics))
        {
            running.Tensors.Buffer.copy_(values);
        }

        if (TrainsAveraged(update))
        {
            _average.HoldIfSkipped(change.Verdict);
        }

        change.Numbers.Values.MoveToOuterDisposeScope();
        return change.Numbers;
    }

    /// <summary>Does the half of <see cref="Commit"/> that depends on the number of the update. It allocates none of a GPU's memory.</summary>
    public void Count(UpdateNumbers numbers)
    {
        _journal.Add(Step, numbers);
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
        var buffers = trained.Concat(moments).Concat(statistics).Distinct().Select(tensors => tensors.Buffer);

        _backedUp = null;
        if (_backup.TrySave([.. buffers]))
        {
            _backedUp = (Step, _journal.TakeSnapshot());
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
        _journal.Restore(before.Journal);
        SetCounters(Updates - Next, _journal.Read());
        return true;
    }

    /// <summary>Overwrites the state with that at the start of a trial.</summary>
    public void Reset(ulong seed)
    {
        Task.DrawWeights(seed);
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

    /// <inheritdoc cref="Replica.ReadHistory"/>
    public TrainingHistory ReadHistory()
    {
        var history = _journal.Read();
        return history with { Timeline = _timeline with { AdamCounts = ListCounts(history.Skips) } };
    }

    public void ReplaceHistory(TrainingHistory history) => _journal.Replace(history);

    /// <summary>Sets the number of updates and their history, after all tensors were overwritten.</summary>
    public void SetProgress(long updates, TrainingHistory history)
    {
        Updates = updates;
        _countOffsets = (
            from tensors in _optimizers.Keys
            let applied = CountApplied(tensors, history.Skips)
            from tensor in tensors.Layout.Tensors
            let count = history.Timeline.AdamCounts.GetValueOrDefault(tensor.Name, applied)
            select KeyValuePair.Create(tensor.Name, Math.Max(0, count) - applied)
        ).ToDictionary();
        SetTimeline(history.Timeline);
        SetCounters(updates, history);
    }

    /// <inheritdoc cref="Replica.ListNonFinite"/>
    public IReadOnlyList<string> ListNonFinite() =>
        [
            .. Weights
                .Concat(Moments)
                .SelectMany(group => group.Tensors.ListNonFinite().Select(name => name + group.Suffix)),
        ];

    public void Dispose()
    {
        foreach (var optimizer in _optimizers.Values)
        {
            optimizer.Dispose();
        }

        _journal.Dispose();
        _backup.Dispose();
        _average.Dispose();
        Task.Dispose();
    }

    /// <summary>Returns the running statistics of a network after an update. <see cref="StateUpdate"/> determines how they change.</summary>
    public static Tensor ComputeStatistics(FlatTensors tensors, Tensor mean)
    {
        var layout = tensors.Layout;
        if (layout.Tensors.All(tensor => tensor.Update == StateUpdate.MovingAverage))
        {
            return tensors.Buffer.mul(Rest).add_(mean, Momentum);
        }

        if (layout.Tensors.All(tensor => tensor.Update == StateUpdate.Sum))
        {
            return tensors.Buffer.add(mean);
        }

        var changed = tensors.Buffer.clone();
        for (var i = 0; i < layout.Tensors.Count; i++)
        {
            var kept = changed.narrow(0, layout.Offsets[i], layout.Tensors[i].Length);
            var given = mean.narrow(0, layout.Offsets[i], layout.Tensors[i].Length);
            _ = layout.Tensors[i].Update switch
            {
                StateUpdate.Sum => kept.add_(given),
                StateUpdate.MovingAverage => kept.mul_(Rest).add_(given, Momentum),
            };
        }

        return changed;
    }

    private OptimizerConfig GetOptimizer(FlatTensors tensors) => Task.Config.GetOptimizer(Task.GetNetwork(tensors));

    private void SetCounters(long updates, TrainingHistory history)
    {
        Updates = updates;
        _journal.Replace(history);
        _backedUp = null;
        var counts = ListCounts(history.Skips);
        foreach (var (tensors, optimizer) in _optimizers)
        {
            optimizer.SetCounts(Split(tensors), part => counts[part.First]);
        }

        var averaged = Task.Updates.Where(TrainsAveraged).Select(update => update.Name);
        _average.SetHold(history.Skips.Recent.Any(skip => skip.Step == Step + 1 && averaged.Contains(skip.Update)));
    }

    private void SetTimeline(Timeline timeline)
    {
        var networks = _optimizers.Keys.Select(Task.GetNetwork).Distinct();
        var schedules = networks.ToDictionary(
            network => network,
            network => timeline.Place(network, Task.Config.GetOptimizer(network)).Schedule
        );
        var hasChanged =
            !schedules.SequenceEqual(_timeline.Schedules) || !timeline.Starts.SequenceEqual(_timeline.Starts);
        if (hasChanged)
        {
            Task.Inputs.Clear(); // it may have prepared other learning rates
        }

        _timeline = timeline with { Steps = Task.Config.Steps, Schedules = schedules };
        _groups = [.. Task.Updates.Select(ListGroups)];
        _average.SetStarts(name => timeline.Starts.GetValueOrDefault(name + TrainingSnapshot.AverageSuffix));
    }

    private Group[] ListGroups(GanUpdate update) =>
        [
            .. from tensors in update.Trained
            let network = _timeline.Place(Task.GetNetwork(tensors), GetOptimizer(tensors))
            from part in Split(tensors)
            let settings = network.StartAt(_timeline.Starts.GetValueOrDefault(part.First))
            let decay = _unused.Contains(part.First) ? 0 : settings.WeightDecay
            group (Tensors: tensors, Part: part) by settings with
            {
                WeightDecay = decay,
            } into alike
            select new Group(
                alike.Key,
                [.. alike.Select(one => one.Tensors).Distinct()],
                [.. alike.Select(one => one.Part)]
            ),
        ];

    /// <summary>Splits trained tensors into the parts that have one schedule, one count and one weight decay.</summary>
    private List<BufferPart> Split(FlatTensors tensors) =>
        BufferPart.Split(tensors.Layout, name =>
            (_timeline.Starts.GetValueOrDefault(name), _countOffsets.GetValueOrDefault(name), _unused.Contains(name))
        );

    /// <summary>Returns Adam's count of each weight.</summary>
    private Dictionary<string, long> ListCounts(SkipHistory skips) =>
        (
            from tensors in _optimizers.Keys
            let applied = CountApplied(tensors, skips)
            from tensor in tensors.Layout.Tensors
            select KeyValuePair.Create(tensor.Name, applied + _countOffsets.GetValueOrDefault(tensor.Name))
        ).ToDictionary();

    private bool TrainsAveraged(GanUpdate update) => update.Trained.Any(Task.Generating.Contains);

    /// <summary>Computes everything that an update needs new memory for. The state stays as it is.</summary>
    private Change Prepare(GanUpdate update, UpdateSum sum)
    {
        var parts = sum.SplitGradient(update);
        var running = update.RunningStatistics.Select(statistics => statistics.Tensors).ToList();
        var changed = running.Zip(sum.NormStatistics, ComputeStatistics).ToList();

        // The squares are float32, like Adam's second moments. If they overflow here, they might there.
        var squares = Array.ConvertAll(parts, part => part.dot(part));
        var magnitudes = stack([.. squares, .. changed.Select(values => values.abs().max())]);
        var verdict = UpdateVerdict.Create(magnitudes);
        Clip(update, parts.Zip(squares));
        return new Change(
            update.Trained.Zip(parts).ToDictionary(),
            Task.Inputs.GetOrCreate(nameof(Adam), CreateRates)[0],
            [.. changed.Zip(running, (values, before) => where(verdict.IsApplied, values, before.Buffer))],
            verdict,
            new UpdateNumbers(update, sum.Losses, cat([sum.Losses.Values, magnitudes.to(float64)]), _timeline)
        );
    }

    /// <summary>Limits the norm of each network's gradient, in place.</summary>
    /// <param name="parts">The gradient of each of the update's trained tensors, with the sum of its squares.</param>
    private void Clip(GanUpdate update, IEnumerable<(Tensor Values, Tensor Square)> parts)
    {
        var networks = update.Trained.Zip(parts).GroupBy(part => Task.GetNetwork(part.First), part => part.Second);
        foreach (var network in networks)
        {
            GradientClipping.Apply([.. network], Task.Config.GetOptimizer(network.Key).MaxGradNorm);
        }
    }

    /// <summary>Returns the learning rate of each group of each update in a step, in host memory.</summary>
    private Tensor[] CreateRates(int step) =>
        [
            Adam.CreateRates(
                Task.Device,
                [.. _groups.SelectMany(groups => groups).Select(group => group.Settings.GetRate(step))]
            ),
        ];

    /// <summary>Returns the number of updates that would have changed some tensors so far, had this task trained them from step 0.</summary>
    private long CountApplied(FlatTensors tensors, SkipHistory skips)
    {
        var updates = Task.Updates.Where(update => update.Trained.Contains(tensors)).ToList();
        var tried = ((long)Step * updates.Count) + Task.Updates.Take(Next).Count(updates.Contains);
        var names = updates.Select(update => update.Name).Distinct();
        return tried - names.Sum(name => skips.Counts.GetValueOrDefault(name));
    }

    /// <summary>The parts of an update's tensors that have the same settings.</summary>
    private sealed record Group(OptimizerConfig Settings, FlatTensors[] Tensors, HashSet<BufferPart> Parts);

    /// <summary>An update that is ready to be applied.</summary>
    /// <param name="Gradients">The clipped gradients.</param>
    /// <param name="Rates">See <see cref="CreateRates"/>.</param>
    /// <param name="Statistics">The next values of the running statistics. They are the old ones if the update is skipped.</param>
    private sealed record Change(
        Dictionary<FlatTensors, Tensor> Gradients,
        Tensor Rates,
        Tensor[] Statistics,
        UpdateVerdict Verdict,
        UpdateNumbers Numbers
    );
}
