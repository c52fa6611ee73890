using System.Security.Cryptography;
using System.Text;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Diagnosis;
using DivCo.Training.Settings;

namespace DivCo.Training.Loop;

/// <summary>
/// Another trial's checkpoint from which a trial starts. The trial takes each tensor that has the same name and shape, with its optimizer's state and its
/// running average. Of a tensor with a row for each class, it takes the rows of the classes that both trials have. Everything else starts as in a
/// new trial, and the <see cref="Timeline"/> records that. Values are only copied, so all devices get the same state.
/// </summary>
public abstract class SourceCheckpoint
{
    private readonly Dictionary<string, IReadOnlyList<long>> _shapes;

    /// <param name="origin">The new trial's <c>origin</c>, which the checkpoint must match.</param>
    /// <param name="config">Settings of the new trial.</param>
    /// <param name="dataset">Training images of the new trial. Null if its step has its own Dataset.</param>
    /// <exception cref="CheckpointException">The checkpoint is missing, damaged or another one.</exception>
    private protected SourceCheckpoint(string folder, string origin, TrainingConfig config, Dataset? dataset)
    {
        Folder = folder;
        Config = config;
        Dataset = dataset;
        Manifest = CheckpointReader.ReadManifest(folder, null, null, anyName: true).Manifest;
        if (!OriginOf(Manifest).StartsWith(origin, StringComparison.Ordinal))
        {
            throw new CheckpointException(CheckpointFault.Foreign, folder, $"isn't the checkpoint {origin}");
        }

        OldClasses = [.. Manifest.ClassNames ?? []];
        Classes = (dataset as LabelledImages)?.ClassNames ?? [];
        _shapes = CheckpointReader
            .ListTensors(folder, CheckpointReader.WeightsFile)
            .ToDictionary(tensor => tensor.Name, tensor => tensor.Shape);
    }

    private protected string Folder { get; }

    private protected CheckpointManifest Manifest { get; }

    private protected TrainingConfig Config { get; }

    private protected Dataset? Dataset { get; }

    private protected List<string> OldClasses { get; }

    private protected IReadOnlyList<string> Classes { get; }

    private protected Timeline OldTimeline => Manifest.Timeline ?? Timeline.Empty;

    /// <summary>The end of the error for networks that have nothing in common with those of the checkpoint.</summary>
    private protected abstract string MisfitAdvice { get; }

    /// <summary>Returns the value of <c>origin</c> for a checkpoint. It covers the names of the classes, because they decide which rows are taken.</summary>
    public static string OriginOf(CheckpointManifest manifest)
    {
        var names = SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\0', manifest.ClassNames ?? [])));
        var origin = StartFields.FormatOrigin(manifest.Step, manifest.StateSha256);
        return manifest.ClassNames is null ? origin : $"{origin}-{Convert.ToHexStringLower(names, 0, 8)}";
    }

    /// <summary>Returns the axes of a tensor whose last rows may belong to the classes.</summary>
    private protected abstract IEnumerable<int> ListClassAxes(TensorShape tensor);

    /// <summary>Returns true if a tensor is known to have a row for each class.</summary>
    private protected virtual bool HasClassRows(TensorShape tensor) => false;

    /// <summary>Returns the classes that inherit the rows of another class.</summary>
    private protected virtual IEnumerable<string> ListDisplacingClasses() => [];

    /// <summary>Returns <see cref="Timeline.AdamCounts"/>. Empty if the optimizers' states have these counts.</summary>
    private protected virtual Dictionary<string, long> CountAdamUpdates(List<TensorShape> tensors) => [];

    /// <summary>Returns the history with which the new trial begins. It counts on from the source's skips.</summary>
    /// <param name="getOptimizer">Returns the settings of a network.</param>
    /// <exception cref="TrainingConfigException">The networks have nothing in common with those of the checkpoint.</exception>
    private protected TrainingHistory Continue(List<TensorShape> tensors, Func<string, OptimizerConfig> getOptimizer)
    {
        RequireCommonLayer(tensors);
        Dictionary<string, LearningRateSchedule> schedules = [];
        Dictionary<string, int> starts = [];
        foreach (var network in tensors.Where(one => one.Network is not null).GroupBy(one => one.Network!))
        {
            var old = network.All(IsNew) ? null : OldTimeline.Schedules.GetValueOrDefault(network.Key);
            var schedule = getOptimizer(network.Key).Schedule.Continue(old, Manifest.Step);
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
    private protected IEnumerable<string> ListSchedules(Timeline timeline) =>
        from network in timeline.Schedules
        where network.Value.Start == Manifest.Step
        where network.Value.Warmup > 0 || network.Value.Curve != DecayCurve.Constant
        select network.Key;

    /// <summary>Returns true for a weight whose optimizer starts anew. Rows of new classes have no moments, so their whole tensor does.</summary>
    private protected bool IsNew(TensorShape tensor)
    {
        var hasNewRows = FindClassRows(tensor) is { } taken && taken.Rows.Count < tensor.Shape[taken.Axis];
        return tensor.Network is not null && (!IsTaken(tensor) || !tensor.WasTrained || hasNewRows);
    }

    /// <summary>
    /// Returns the rows that come before those of the classes, and the rows of the classes that both trials have. Null unless the checkpoint has the
    /// tensor, with rows for other classes.
    /// </summary>
    private protected ClassRows? FindClassRows(TensorShape tensor)
    {
        if (!_shapes.TryGetValue(tensor.Name, out var old) || FindClassAxis(tensor, old) is not { } axis)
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

    private protected bool IsTaken(TensorShape tensor) => FindClassRows(tensor) is not null || IsTakenWhole(tensor);

    private bool IsTakenWhole(TensorShape tensor) =>
        _shapes.GetValueOrDefault(tensor.Name)?.SequenceEqual(tensor.Shape) == true
        && (Classes.SequenceEqual(OldClasses) || !HasClassRows(tensor));

    /// <summary>Returns the axis whose last rows belong to the classes. Null if there is none, or the classes are the same.</summary>
    private int? FindClassAxis(TensorShape tensor, IReadOnlyList<long> old)
    {
        var added = Classes.Count - OldClasses.Count;
        var shape = tensor.Shape;
        IEnumerable<int> candidates = Classes.SequenceEqual(OldClasses) ? [] : ListClassAxes(tensor);
        return candidates
            .Where(axis =>
                shape[axis] >= Classes.Count
                && old.SequenceEqual(shape.Select((size, i) => i == axis ? size - added : size))
            )
            .Select(axis => (int?)axis)
            .FirstOrDefault();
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
                $"{StartFields.Field}: no layer of {NameSource()} fits this trial's networks; {MisfitAdvice}."
            );
        }
    }

    /// <param name="schedules">The networks whose schedules begin with the new trial.</param>
    /// <param name="kept">The constants that fit, but keep the new trial's values.</param>
    /// <param name="replaced">The constants to which the new trial had given other values.</param>
    private protected string Describe(
        List<TensorShape> all,
        IEnumerable<string> schedules,
        IReadOnlyList<string> kept,
        IReadOnlyList<string> replaced
    )
    {
        var names = all.ConvertAll(one => one.Name);
        var byClass = all.FindAll(one => FindClassRows(one) is not null);
        var taken = all.FindAll(one => IsTaken(one) || one.MatchesChecksum == true);
        var others = all.Except(taken).ToList();
        taken = [.. taken.ExceptBy(kept, one => one.Name)];
        var stored = _shapes.Keys.Where(name =>
            !name.EndsWith(TrainingSnapshot.AverageSuffix, StringComparison.Ordinal)
        );
        var oldNetworks = stored.Select(name => name.Split('.')[0]);

        List<string> parts = [$"starts from {NameSource()}"];
        AddTensors($"takes {taken.Count} of {all.Count} tensors", taken);
        Add(
            "networks of which no layer fits",
            NetworksOf(all).Except(NetworksOf([.. all.Except(others)])).Intersect(oldNetworks)
        );
        Compare("generated images", Manifest.Format, Dataset?.Preparation?.Format);
        Compare("inputs", Manifest.InputFormat, Dataset?.Preparation?.InputFormat);
        AddTensors("new", others.Where(one => one.MatchesChecksum is null));
        AddTensors("frozen", all.Where(one => one.IsFrozen));
        AddTensors("no longer frozen", taken.Where(one => one.Network is not null && !one.WasTrained));
        Add("unused", TensorNames.Shorten(stored.Except(names), stored.Union(names)));
        Add("constants that keep this trial's values", NameConstants(kept));
        Add(
            "constants that get the source's values instead, because they are random or no argument has changed them",
            NameConstants(replaced)
        );
        AddTensors(
            "warning: the source had other values, which only its code has, so load them as that did",
            others.Where(one => one.MatchesChecksum == false)
        );
        Add($"schedules that begin at step {Manifest.Step}", schedules);
        Add("tensors with rows for the classes", byClass.Select(one => one.Name));
        if (byClass.Count > 0)
        {
            Add("classes that keep their rows", Classes.Intersect(OldClasses));
            Add("classes that start anew", Classes.Except(OldClasses));
        }

        Add("classes that take the place of another in your own networks", ListDisplacingClasses());
        return string.Join("; ", parts);

        void AddTensors(string what, IEnumerable<TensorShape> tensors) =>
            Add(what, TensorNames.Shorten(tensors.Select(one => one.Name), names));

        // Those of a step's declared state aren't among the tensors.
        IEnumerable<string> NameConstants(IReadOnlyList<string> constants) =>
            TensorNames.Shorten(constants.Intersect(names), names).Concat(constants.Except(names));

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
