using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Another trial's checkpoint from which a trial of a built-in task starts. The trial takes each tensor that has the same name and shape, with its optimizer's state and its
/// running average. Of a tensor with a row for each class, it takes the rows of the classes that both trials have. Everything else starts as in a
/// new trial, and the <see cref="Timeline"/> records that. Values are only copied, so all devices get the same state.
/// </summary>
public sealed class BuiltInSource
{
    private readonly Dictionary<string, IReadOnlyList<long>> _shapes;

    /// <param name="origin">The new trial's <c>origin</c>, which the checkpoint must match.</param>
    /// <param name="config">Settings of the new trial.</param>
    /// <param name="dataset">Training images of the new trial.</param>
    /// <exception cref="CheckpointException">The checkpoint is missing, damaged or another one.</exception>
    public BuiltInSource(string folder, string origin, TrainingConfig config, Dataset dataset)
    {
        Folder = folder;
        Config = config;
        Dataset = dataset;
        Manifest = CheckpointReader.ReadManifest(folder, null, null, anyName: true).Manifest;
        if (!SourceCheckpoint.OriginOf(Manifest).StartsWith(origin, StringComparison.Ordinal))
        {
            throw new CheckpointException(CheckpointFault.Foreign, folder, $"isn't the checkpoint {origin}");
        }

        OldClasses =
        [
            .. (Manifest.ClassNames ?? []).Select((dataset.Preparation?.Reader ?? ImageReader.Latest).Normalize),
        ];
        Classes = (dataset as LabelledImages)?.ClassNames ?? [];
        _shapes = CheckpointReader
            .ListTensors(folder, CheckpointReader.WeightsFile)
            .ToDictionary(tensor => tensor.Name, tensor => tensor.Shape);
    }

    private string Folder { get; }

    private CheckpointManifest Manifest { get; }

    private TrainingConfig Config { get; }

    private Dataset Dataset { get; }

    private List<string> OldClasses { get; }

    private IReadOnlyList<string> Classes { get; }

    private Timeline OldTimeline => Manifest.Timeline ?? Timeline.Empty;

    /// <summary>Returns a message that says which tensors the trial would take.</summary>
    /// <exception cref="TrainingConfigException">The networks have nothing in common with those of the checkpoint.</exception>
    public string Describe()
    {
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        using var task = TaskCatalog.CreateBlank(Config.WithoutTraining(), Dataset, ComputeDevice.Cpu);
        var tensors = ListTensors(task);
        return Describe(tensors, ListSchedules(Continue(tensors).Timeline)).Description;
    }

    /// <summary>Copies the checkpoint's values into a state that has its initial values.</summary>
    /// <inheritdoc cref="Describe()" path="/exception"/>
    internal TakenState CopyTo(TrainingState state)
    {
        var tensors = ListTensors(state.Task);
        var history = Continue(tensors);
        var moments = Read(CheckpointReader.OptimizerFile);
        foreach (var tensor in tensors.Where(IsNew))
        {
            foreach (var (_, suffix) in state.Moments)
            {
                moments.Remove(tensor.Name + suffix);
            }
        }

        Copy(Read(CheckpointReader.WeightsFile), state.Weights);
        Copy(moments, state.Moments);
        state.SetProgress((long)Manifest.Step * state.Task.Updates.Count, history);
        return Describe(tensors, ListSchedules(history.Timeline));
    }

    private Dictionary<string, long> CountAdamUpdates(List<TensorShape> tensors) =>
        tensors
            .Where(tensor => tensor.Network is not null)
            .ToDictionary(
                tensor => tensor.Name,
                tensor => IsNew(tensor) ? 0 : OldTimeline.AdamCounts.GetValueOrDefault(tensor.Name, Manifest.Step)
            );

    /// <summary>Returns the axis of a tensor whose last rows belong to the classes. Null for other tensors.</summary>
    private int? FindClassAxis(TensorShape tensor) =>
        tensor.Name switch
        {
            _ when Manifest.StateDict?.Any(entry => entry.Name == tensor.Name) == true => null,
            "generator.layer1.weight" => 0,
            "discriminator.layer1.weight" when Config.Model.Architecture == NetworkArchitecture.Dcgan => 1,
            "discriminator.classes.weight" => 0,
            _ => null,
        };

    private List<TensorShape> ListTensors(GanTask task)
    {
        var trained = task.Updates.SelectMany(update => update.Trained).ToHashSet();
        var hasAverage = Config.GetOptimizer(TrainedNetworks.Generator).EmaDecay > 0;
        var moments = CheckpointReader.ListTensors(Folder, CheckpointReader.OptimizerFile);
        var names = moments.Select(tensor => tensor.Name).ToHashSet();
        return
        [
            .. from tensors in task.State
            from tensor in tensors.Layout.Tensors
            select new TensorShape(tensor.Name, tensor.Shape)
            {
                Network = trained.Contains(tensors) ? task.GetNetwork(tensors) : null,
                HasAverage = hasAverage && task.Generating.Contains(tensors),
                WasTrained = names.Contains(tensor.Name + Adam.FirstSuffix),
            },
        ];
    }

    private Dictionary<string, TensorRecord> Read(string file) =>
        CheckpointReader.ReadTensors(Folder, file, Manifest).ToDictionary(tensor => tensor.Name);

    private void Copy(Dictionary<string, TensorRecord> stored, IEnumerable<(FlatTensors Tensors, string Suffix)> groups)
    {
        foreach (var (tensors, suffix) in groups)
        {
            foreach (var (tensor, offset) in tensors.Layout.Tensors.Zip(tensors.Layout.Offsets))
            {
                // A new running average starts at the weights.
                var old = stored.GetValueOrDefault(tensor.Name + suffix) ?? stored.GetValueOrDefault(tensor.Name);
                var shape = new TensorShape(tensor.Name, tensor.Shape);
                if (old is not null && FindClassRows(shape) is { } rows)
                {
                    var values = new float[tensor.Length];
                    tensors.Read(offset, values);
                    CopyRows(old, values, tensor.Shape, rows);
                    tensors.Write(offset, values);
                }
                else if (old is not null && IsTaken(shape))
                {
                    tensors.Write(offset, old.Values.Span);
                }
            }
        }
    }

    private static void CopyRows(TensorRecord old, Span<float> values, long[] shape, ClassRows taken)
    {
        var rows = (int)shape[taken.Axis];
        var oldRows = (int)old.Shape[taken.Axis];
        var length = (int)shape[(taken.Axis + 1)..].Aggregate(1L, (a, b) => a * b);
        foreach (var (row, oldRow) in taken.Rows)
        {
            for (var block = 0; block < values.Length / length / rows; block++)
            {
                old.Values.Span.Slice(((block * oldRows) + oldRow) * length, length)
                    .CopyTo(values[(((block * rows) + row) * length)..]);
            }
        }
    }

    /// <summary>Returns the history with which the new trial begins. It counts on from the source's skips.</summary>
    /// <exception cref="TrainingConfigException">The networks have nothing in common with those of the checkpoint.</exception>
    private TrainingHistory Continue(List<TensorShape> tensors)
    {
        RequireCommonLayer(tensors);
        Dictionary<string, LearningRateSchedule> schedules = [];
        Dictionary<string, int> starts = [];
        foreach (var network in tensors.Where(one => one.Network is not null).GroupBy(one => one.Network!))
        {
            var old = network.All(IsNew) ? null : OldTimeline.Schedules.GetValueOrDefault(network.Key);
            var schedule = Config.GetOptimizer(network.Key).Schedule.Continue(old, Manifest.Step);
            schedules[network.Key] = schedule;
            foreach (var tensor in network)
            {
                AddStart(tensor.Name, IsNew(tensor), usual: schedule.Start);
            }
        }

        foreach (var tensor in tensors.Where(one => one.HasAverage))
        {
            var name = tensor.Name + TrainingSnapshot.AverageSuffix;
            var hasWaited = OldTimeline.Schedules.GetValueOrDefault(tensor.Network ?? "")?.Start >= Manifest.Step;
            AddStart(name, !IsTaken(tensor) || IsNew(tensor) || !_shapes.ContainsKey(name) || hasWaited, usual: 0);
        }

        return new()
        {
            Skips = Manifest.Skips ?? SkipHistory.None,
            Timeline = new(Config.Steps, schedules, starts, CountAdamUpdates(tensors)),
        };

        void AddStart(string name, bool isNew, int usual)
        {
            var start = isNew ? Manifest.Step : Math.Min(OldTimeline.Starts.GetValueOrDefault(name), Manifest.Step);
            if (start > usual)
            {
                starts[name] = start;
            }
        }
    }

    /// <summary>Returns the networks whose warm-up or decay begins with the new trial.</summary>
    private IEnumerable<string> ListSchedules(Timeline timeline) =>
        from network in timeline.Schedules
        where network.Value.Start == Manifest.Step
        where network.Value.Warmup > 0 || network.Value.Curve != DecayCurve.Constant
        select network.Key;

    /// <summary>Returns true for a weight whose optimizer starts anew. Rows of new classes have no moments, so their whole tensor does.</summary>
    private bool IsNew(TensorShape tensor)
    {
        var hasNewRows = FindClassRows(tensor) is { } taken && taken.Rows.Count < tensor.Shape[taken.Axis];
        return tensor.Network is not null && (!IsTaken(tensor) || !tensor.WasTrained || hasNewRows);
    }

    /// <summary>
    /// Returns the rows that come before those of the classes, and the rows of the classes that both trials have. Null unless the checkpoint has the
    /// tensor, with rows for other classes.
    /// </summary>
    private ClassRows? FindClassRows(TensorShape tensor)
    {
        if (!_shapes.TryGetValue(tensor.Name, out var old) || FindChangedAxis(tensor, old) is not { } axis)
        {
            return null;
        }

        var shared = (int)tensor.Shape[axis] - Classes.Count;
        var kept =
            from name in Classes.Index()
            let oldClass = OldClasses.IndexOf(name.Item)
            where oldClass >= 0
            select new TakenRow(shared + name.Index, shared + oldClass);
        return new(axis, [.. Enumerable.Range(0, shared).Select(row => new TakenRow(row, row)), .. kept]);
    }

    private bool IsTaken(TensorShape tensor) => FindClassRows(tensor) is not null || IsTakenWhole(tensor);

    private bool IsTakenWhole(TensorShape tensor) =>
        _shapes.GetValueOrDefault(tensor.Name)?.SequenceEqual(tensor.Shape) == true
        && (Classes.SequenceEqual(OldClasses) || FindClassAxis(tensor) is null);

    /// <summary>Returns the axis whose last rows belong to the classes. Null if there is none, or the classes are the same.</summary>
    private int? FindChangedAxis(TensorShape tensor, IReadOnlyList<long> old)
    {
        if (Classes.SequenceEqual(OldClasses) || FindClassAxis(tensor) is not { } axis)
        {
            return null;
        }

        var added = Classes.Count - OldClasses.Count;
        var expected = tensor.Shape.Select((size, i) => i == axis ? size - added : size);
        return tensor.Shape[axis] >= Classes.Count && old.SequenceEqual(expected) ? axis : null;
    }

    private string NameSource()
    {
        var prefix = Manifest.Approximation is null ? "" : "an approximation of ";
        return $"{prefix}{Manifest.TrialId} at step {Manifest.Step}";
    }

    private void RequireCommonLayer(List<TensorShape> tensors)
    {
        if (!tensors.Exists(one => one.Shape.Length > 1 && IsTaken(one)))
        {
            throw new TrainingConfigException(
                $"{StartFields.Field}: no layer of {NameSource()} fits this trial's networks; keep its task and its settings below model, such as model.width."
            );
        }
    }

    /// <param name="schedules">The networks whose schedules begin with the new trial.</param>
    private TakenState Describe(List<TensorShape> all, IEnumerable<string> schedules)
    {
        var names = all.ConvertAll(one => one.Name);
        var byClass = all.FindAll(one => FindClassRows(one) is not null);
        var taken = all.FindAll(IsTaken);
        var others = all.Except(taken).ToList();
        var stored = _shapes.Keys.Where(name =>
            !name.EndsWith(TrainingSnapshot.AverageSuffix, StringComparison.Ordinal)
        );
        var oldNetworks = stored.Select(name => name.Split('.')[0]);

        List<string> parts = [$"starts from {NameSource()}"];
        AddTensors($"takes {taken.Count} of {all.Count} tensors", taken);
        var usual = parts.Count;
        Add("networks of which no layer fits", NetworksOf(all).Except(NetworksOf(taken)).Intersect(oldNetworks));
        Compare("generated images", Manifest.Format, Dataset.Preparation?.Format);
        Compare("inputs", Manifest.InputFormat, Dataset.Preparation?.InputFormat);
        AddTensors("new", others);
        AddTensors("no longer frozen", taken.Where(one => one.Network is not null && !one.WasTrained));
        Add("unused", TensorNames.Shorten(stored.Except(names), stored.Union(names)));
        Add($"schedules that begin at step {Manifest.Step}", schedules);
        Add("tensors with rows for the classes", byClass.Select(one => one.Name));
        if (byClass.Count > 0)
        {
            Add("classes that keep their rows", Classes.Intersect(OldClasses));
            Add("classes that start anew", Classes.Except(OldClasses));
        }

        return new(string.Join("; ", parts), IsWhole: parts.Count == usual && Manifest.Approximation is null);

        void AddTensors(string what, IEnumerable<TensorShape> tensors) =>
            Add(what, TensorNames.Shorten(tensors.Select(one => one.Name), names));

        static IEnumerable<string> NetworksOf(List<TensorShape> tensors) =>
            tensors.Where(one => one.Shape.Length > 1).Select(one => one.Name.Split('.')[0]);

        void Compare(string images, PixelFormat? before, PixelFormat? now)
        {
            const string Usual = "ordinary images";
            if (before != now)
            {
                parts.Add(
                    $"the networks must learn the values of the {images} again: they were {before?.ToString() ?? Usual}, and are now {now?.ToString() ?? Usual}"
                );
            }
        }

        void Add(string what, IEnumerable<string> items)
        {
            if (items.ToList() is { Count: > 0 } list)
            {
                parts.Add($"{what}: {CountText.List(list)}");
            }
        }
    }
}
