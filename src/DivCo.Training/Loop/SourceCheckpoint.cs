using System.Security.Cryptography;
using System.Text;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Diagnosis;
using DivCo.Training.Gan;
using DivCo.Training.Python;
using DivCo.Training.Settings;
using DivCo.Training.Torch;

namespace DivCo.Training.Loop;

/// <summary>
/// Another trial's checkpoint from which a trial starts. The trial takes each tensor that has the same name and shape, with its optimizer's state and its
/// running average. Of a tensor with a row for each class, it takes the rows of the classes that both trials have. Everything else starts as in a
/// new trial, and the <see cref="Timeline"/> records that. Values are only copied, so all devices get the same state.
/// </summary>
public sealed class SourceCheckpoint
{
    private readonly string _folder;
    private readonly CheckpointManifest _manifest;
    private readonly TrainingConfig _config;
    private readonly Dataset? _dataset;
    private readonly List<string> _oldClasses;
    private readonly IReadOnlyList<string> _classes;
    private readonly Dictionary<string, IReadOnlyList<long>> _shapes;

    /// <param name="origin">The new trial's <c>origin</c>, which the checkpoint must match.</param>
    /// <param name="config">Settings of the new trial.</param>
    /// <param name="dataset">Training images of the new trial. Null if its step has its own Dataset.</param>
    /// <exception cref="CheckpointException">The checkpoint is missing, damaged or another one.</exception>
    public SourceCheckpoint(string folder, string origin, TrainingConfig config, Dataset? dataset)
    {
        _folder = folder;
        _config = config;
        _dataset = dataset;
        _manifest = CheckpointReader.ReadManifest(folder, null, null, anyName: true).Manifest;
        if (!OriginOf(_manifest).StartsWith(origin, StringComparison.Ordinal))
        {
            throw new CheckpointException(CheckpointFault.Foreign, folder, $"isn't the checkpoint {origin}");
        }

        _oldClasses = [.. _manifest.ClassNames ?? []];
        _classes = (dataset as LabelledImages)?.ClassNames ?? [];
        _shapes = CheckpointReader
            .ListTensors(folder, CheckpointReader.WeightsFile)
            .ToDictionary(tensor => tensor.Name, tensor => tensor.Shape);
    }

    private Timeline OldTimeline => _manifest.Timeline ?? Timeline.Empty;

    /// <summary>Returns the value of <c>origin</c> for a checkpoint. It covers the names of the classes, because they decide which rows are taken.</summary>
    public static string OriginOf(CheckpointManifest manifest)
    {
        var names = SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\0', manifest.ClassNames ?? [])));
        var origin = StartFields.FormatOrigin(manifest.Step, manifest.StateSha256);
        return manifest.ClassNames is null ? origin : $"{origin}-{Convert.ToHexStringLower(names, 0, 8)}";
    }

    /// <summary>Tells users which tensors a trial of a built-in task would take. For a step, see <see cref="Replica.StartFrom"/>.</summary>
    /// <exception cref="TrainingConfigException">The networks have nothing in common with those of the checkpoint.</exception>
    public string Describe()
    {
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        using var task = TaskCatalog.CreateBlank(_config.WithoutTraining(), _dataset!, ComputeDevice.Cpu);
        var tensors = ListTensors(task);
        return Describe(tensors, ListSchedules(Continue(tensors, _config.GetOptimizer).Timeline));
    }

    /// <summary>Copies the checkpoint's values into a state that has its initial values. Returns a message that says which tensors it took.</summary>
    /// <inheritdoc cref="Describe()" path="/exception"/>
    internal string CopyTo(TrainingState state)
    {
        var tensors = ListTensors(state.Task);
        var history = Continue(tensors, _config.GetOptimizer);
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
        state.SetProgress((long)_manifest.Step * state.Task.Updates.Count, history);
        return Describe(tensors, ListSchedules(history.Timeline));
    }

    /// <inheritdoc cref="CopyTo(TrainingState)"/>
    internal string CopyTo(PythonState state)
    {
        using var files = StateFiles.Read(_folder, _manifest);
        var tensors = state.ListTensors(files);
        var history = Continue(tensors, state.Python.Settings.GetOptimizer);
        var taken = new TakenTensors(
            tensors.Where(IsTaken).ToDictionary(tensor => tensor.Name, FindClassRows),
            [.. tensors.Where(IsNew).Select(tensor => tensor.Name)],
            IsFork: OldTimeline.Steps == _config.Steps
        );
        var restarted = state.StartFrom(files, _manifest.Step, taken, history);
        var schedules = ListSchedules(history.Timeline).Except(state.Definition.OwnOptimizers).Concat(restarted);
        var started =
            from update in state.Definition.Updates
            where update.Start > 0 && update.Start < _manifest.Step
            where update.Networks.Any(network => !OldTimeline.Schedules.ContainsKey(network))
            select $"; the update {update.Name} runs at once, because its start={update.Start} includes the steps of the source";
        return Describe(tensors, schedules) + string.Concat(started);
    }

    private List<TensorShape> ListTensors(GanTask task)
    {
        var trained = task.Updates.SelectMany(update => update.Trained).ToHashSet();
        var hasAverage = _config.GetOptimizer(TrainedNetworks.Generator).Average > 0;
        var moments = CheckpointReader.ListTensors(_folder, CheckpointReader.OptimizerFile);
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

    /// <summary>Returns the history with which the new trial begins. It counts on from the source's skips.</summary>
    /// <param name="getOptimizer">Returns the settings of a network.</param>
    /// <inheritdoc cref="Describe()" path="/exception"/>
    private TrainingHistory Continue(List<TensorShape> tensors, Func<string, OptimizerConfig> getOptimizer)
    {
        RequireCommonLayer(tensors);
        Dictionary<string, LearningRateSchedule> schedules = [];
        Dictionary<string, int> starts = [];
        Dictionary<string, long> counts = [];
        foreach (var network in tensors.Where(one => one.Network is not null).GroupBy(one => one.Network!))
        {
            var old = network.All(IsNew) ? null : OldTimeline.Schedules.GetValueOrDefault(network.Key);
            var schedule = getOptimizer(network.Key).Schedule.Continue(old, _manifest.Step);
            schedules[network.Key] = schedule;
            foreach (var tensor in network)
            {
                AddStart(tensor.Name, IsNew(tensor), usual: schedule.Start);
                if (_config.Step is null)
                {
                    var count = OldTimeline.AdamCounts.GetValueOrDefault(tensor.Name, _manifest.Step);
                    counts[tensor.Name] = IsNew(tensor) ? 0 : count;
                }
            }
        }

        foreach (var tensor in tensors.Where(one => one.HasAverage))
        {
            var name = tensor.Name + TrainingSnapshot.AverageSuffix;
            var hasWaited = OldTimeline.Schedules.GetValueOrDefault(tensor.Network ?? "")?.Start >= _manifest.Step;
            AddStart(name, !IsTaken(tensor) || IsNew(tensor) || !_shapes.ContainsKey(name) || hasWaited, usual: 0);
        }

        return new()
        {
            Skips = _manifest.Skips ?? SkipHistory.None,
            Timeline = new(_config.Steps, schedules, starts, counts),
        };

        void AddStart(string name, bool isNew, int usual)
        {
            var start = isNew ? _manifest.Step : Math.Min(OldTimeline.Starts.GetValueOrDefault(name), _manifest.Step);
            if (start > usual)
            {
                starts[name] = start;
            }
        }
    }

    /// <summary>Returns the networks whose warm-up or decay begins with the new trial.</summary>
    private IEnumerable<string> ListSchedules(Timeline timeline) =>
        from network in timeline.Schedules
        where network.Value.Start == _manifest.Step
        where network.Value.Warmup > 0 || network.Value.Curve != DecayCurve.Constant
        select network.Key;

    /// <summary>Returns true for a weight whose optimizer starts anew. Rows of new classes have no moments, so their whole tensor does.</summary>
    private bool IsNew(TensorShape tensor)
    {
        var hasNewRows = FindClassRows(tensor) is { } taken && taken.Rows.Count < tensor.Shape[taken.Axis];
        return tensor.Network is not null && (!IsTaken(tensor) || !tensor.WasTrained || hasNewRows);
    }

    private Dictionary<string, TensorRecord> Read(string file) =>
        CheckpointReader.ReadTensors(_folder, file, _manifest).ToDictionary(tensor => tensor.Name);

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

    /// <summary>
    /// Returns the rows that come before those of the classes, and the rows of the classes that both trials have. Null unless the checkpoint has the
    /// tensor, with rows for other classes.
    /// </summary>
    private ClassRows? FindClassRows(TensorShape tensor)
    {
        if (!_shapes.TryGetValue(tensor.Name, out var old) || FindClassAxis(tensor, old) is not { } axis)
        {
            return null;
        }

        var shared = (int)tensor.Shape[axis] - _classes.Count;
        var kept =
            from name in _classes.Index()
            let oldClass = _oldClasses.IndexOf(name.Item)
            where oldClass >= 0
            select new TakenRow(shared + name.Index, shared + oldClass);
        return new(axis, [.. Enumerable.Range(0, shared).Select(row => new TakenRow(row, row)), .. kept]);
    }

    private bool IsTaken(TensorShape tensor) => FindClassRows(tensor) is not null || IsTakenWhole(tensor);

    private bool IsTakenWhole(TensorShape tensor) =>
        _shapes.GetValueOrDefault(tensor.Name)?.SequenceEqual(tensor.Shape) == true
        && (_classes.SequenceEqual(_oldClasses) || FindBuiltInClassAxis(tensor) is null);

    /// <summary>Returns the axis of a built-in network's tensor whose last rows belong to the classes. Null for other tensors.</summary>
    private int? FindBuiltInClassAxis(TensorShape tensor) =>
        tensor.Name switch
        {
            _ when _config.Step is not null => null,
            "generator.layer1.weight" => 0,
            "discriminator.layer1.weight" when _config.Model.Architecture == NetworkArchitecture.Dcgan => 1,
            "discriminator.classes.weight" => 0,
            _ => null,
        };

    /// <summary>
    /// Returns the axis whose last rows belong to the classes. Null if there is none, or the classes are the same. A Python step shows such
    /// an axis only if the number of classes changes.
    /// </summary>
    private int? FindClassAxis(TensorShape tensor, IReadOnlyList<long> old)
    {
        var added = _classes.Count - _oldClasses.Count;
        var shape = tensor.Shape;
        IEnumerable<int> candidates = (_config.Step, FindBuiltInClassAxis(tensor)) switch
        {
            _ when _classes.SequenceEqual(_oldClasses) => [],
            (_, { } known) => [known],
            (not null, _) when added != 0 => Enumerable.Range(0, shape.Length),
            _ => [],
        };
        return candidates
            .Where(axis =>
                shape[axis] >= _classes.Count
                && old.SequenceEqual(shape.Select((size, i) => i == axis ? size - added : size))
            )
            .Select(axis => (int?)axis)
            .FirstOrDefault();
    }

    private string NameSource()
    {
        var prefix = _manifest.Approximation is null ? "" : "an approximation of ";
        return $"{prefix}{_manifest.TrialId} at step {_manifest.Step}";
    }

    private void RequireCommonLayer(List<TensorShape> tensors)
    {
        if (!tensors.Exists(one => one.Shape.Length > 1 && IsTaken(one)))
        {
            var advice = _config.Step is null
                ? "keep its task and its settings below model, such as model.width"
                : "keep their names and sizes";
            throw new TrainingConfigException(
                $"{StartFields.Field}: no layer of {NameSource()} fits this trial's networks; {advice}."
            );
        }
    }

    /// <param name="schedules">The networks whose schedules begin with the new trial.</param>
    private string Describe(List<TensorShape> all, IEnumerable<string> schedules)
    {
        var names = all.ConvertAll(one => one.Name);
        var byClass = all.FindAll(one => FindClassRows(one) is not null);
        var taken = all.FindAll(one => IsTaken(one) || one.MatchesChecksum == true);
        var others = all.Except(taken).ToList();
        var stored = _shapes.Keys.Where(name =>
            !name.EndsWith(TrainingSnapshot.AverageSuffix, StringComparison.Ordinal)
        );
        var oldNetworks = stored.Select(name => name.Split('.')[0]);

        List<string> parts = [$"starts from {NameSource()}"];
        AddTensors($"takes {taken.Count} of {all.Count} tensors", taken);
        Add("networks of which no layer fits", NetworksOf(all).Except(NetworksOf(taken)).Intersect(oldNetworks));
        Compare("generated images", _manifest.Format, _dataset?.Preparation?.Format);
        Compare("inputs", _manifest.InputFormat, _dataset?.Preparation?.InputFormat);
        AddTensors("new", others.Where(one => one.MatchesChecksum is null));
        AddTensors("frozen", all.Where(one => one.IsFrozen));
        AddTensors("no longer frozen", taken.Where(one => one.Network is not null && !one.WasTrained));
        Add("unused", TensorNames.Shorten(stored.Except(names), stored.Union(names)));
        AddTensors(
            "warning: the source had other values, which only its code has, so load them as that did",
            others.Where(one => one.MatchesChecksum == false)
        );
        Add($"schedules that begin at step {_manifest.Step}", schedules);
        Add("tensors with rows for the classes", byClass.Select(one => one.Name));
        if (byClass.Count > 0)
        {
            Add("classes that keep their rows", _classes.Intersect(_oldClasses));
            Add("classes that start anew", _classes.Except(_oldClasses));
        }

        if (_classes.Count == _oldClasses.Count && _config.Step is not null)
        {
            Add(
                "classes that take the place of another in your own networks",
                _classes.Zip(_oldClasses).Where(pair => pair.First != pair.Second).Select(pair => pair.First)
            );
        }

        return string.Join("; ", parts);

        void AddTensors(string what, IEnumerable<TensorShape> tensors) =>
            Add(what, TensorNames.Shorten(tensors.Select(one => one.Name), names));

        static IEnumerable<string> NetworksOf(List<TensorShape> tensors) =>
            tensors.Where(one => one.Shape.Length > 1).Select(one => one.Name.Split('.')[0]);

        void Compare(string images, PixelFormat? before, PixelFormat? now)
        {
            const string Usual = "8-bit images";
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
