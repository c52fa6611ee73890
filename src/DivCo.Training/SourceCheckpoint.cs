using System.Security.Cryptography;
using System.Text;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Rules;
using DivCo.Training.Tasks;
using DivCo.Training.Tasks.OwnStep;
using DivCo.Training.Torch;

namespace DivCo.Training;

/// <summary>
/// Another trial's checkpoint from which a trial starts. The trial takes each tensor that has the same name and shape, with Adam's moments and the
/// running average. Of a tensor with a row for each class, it takes the rows of the classes that both trials have. Everything else starts as in a
/// new trial. Values are only copied, so all devices get the same state.
/// </summary>
public sealed class SourceCheckpoint
{
    private const int MaxNamed = 20;

    private readonly string _folder;
    private readonly CheckpointManifest _manifest;
    private readonly TrainingConfig _config;
    private readonly Dataset _dataset;
    private readonly List<string> _oldClasses;
    private readonly IReadOnlyList<string> _classes;
    private readonly Dictionary<string, TensorRecord> _weights;

    /// <param name="origin">The new trial's <c>origin</c>, which the checkpoint must match.</param>
    /// <param name="config">Settings of the new trial.</param>
    /// <param name="dataset">Training images of the new trial.</param>
    /// <exception cref="CheckpointException">The checkpoint is missing, damaged or another one.</exception>
    public SourceCheckpoint(string folder, string origin, TrainingConfig config, Dataset dataset)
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
        _weights = Read(CheckpointReader.WeightsFile);
    }

    /// <summary>Returns the value of <c>origin</c> for a checkpoint. It covers the names of the classes, because they decide which rows are taken.</summary>
    public static string OriginOf(CheckpointManifest manifest)
    {
        var names = SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\0', manifest.ClassNames ?? [])));
        var origin = StartFields.FormatOrigin(manifest.Step, manifest.StateSha256);
        return manifest.ClassNames is null ? origin : $"{origin}-{Convert.ToHexStringLower(names, 0, 8)}";
    }

    /// <summary>Tells users which tensors the trial would take.</summary>
    /// <exception cref="TrainingConfigException">The networks have nothing in common with those of the checkpoint.</exception>
    public string Describe()
    {
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        var config = _config.Step is null ? _config.WithoutTraining() : _config; // a step is saved for one size of its shards
        using var task = TaskCatalog.CreateAny(config, _dataset, ComputeDevice.Cpu);
        return Describe(task);
    }

    /// <summary>Copies the checkpoint's values into a state that has its initial values. Returns a message that says which tensors it took.</summary>
    /// <inheritdoc cref="Describe()" path="/exception"/>
    internal string CopyTo(TrainingState state)
    {
        var description = Describe(state.Task);
        Copy(_weights, state.Weights);
        Copy(Read(CheckpointReader.OptimizerFile), state.Moments);
        state.SetProgress((long)_manifest.Step * state.Task.UpdatesPerStep, new Dictionary<string, double>());
        return description;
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
                if (old is not null && FindClassAxis(tensor, old) is { } axis)
                {
                    var values = new float[tensor.Length];
                    tensors.Read(offset, values);
                    CopyRows(old, values, tensor.Shape, axis);
                    tensors.Write(offset, values);
                }
                else if (old is not null && IsTakenWhole(tensor, old))
                {
                    tensors.Write(offset, old.Values.Span);
                }
            }
        }
    }

    /// <summary>Copies the rows that come before those of the classes, and the rows of the classes that both trials have.</summary>
    private void CopyRows(TensorRecord old, Span<float> values, long[] shape, int axis)
    {
        var rows = (int)shape[axis];
        var oldRows = (int)old.Shape[axis];
        var shared = rows - _classes.Count;
        var length = (int)shape[(axis + 1)..].Aggregate(1L, (a, b) => a * b);
        for (var row = 0; row < rows; row++)
        {
            var oldClass = row < shared ? 0 : _oldClasses.IndexOf(_classes[row - shared]);
            var oldRow = Math.Min(row, shared) + oldClass;
            for (var block = 0; oldClass >= 0 && block < values.Length / length / rows; block++)
            {
                old.Values.Span.Slice(((block * oldRows) + oldRow) * length, length)
                    .CopyTo(values[(((block * rows) + row) * length)..]);
            }
        }
    }

    private bool IsTakenWhole(TensorSpec tensor, TensorRecord old) =>
        tensor.Shape.SequenceEqual(old.Shape)
        && !IsPretrained(tensor)
        && (_classes.SequenceEqual(_oldClasses) || FindBuiltInClassAxis(tensor) is null);

    /// <summary>Returns the axis of a built-in network's tensor whose last rows belong to the classes. Null for other tensors.</summary>
    private int? FindBuiltInClassAxis(TensorSpec tensor) =>
        tensor.Name switch
        {
            _ when _config.Step is not null => null,
            "generator.layer1.weight" when _config.Model.Generator is null => 0,
            "discriminator.layer1.weight"
                when _config.Model is { Discriminator: null, Architecture: NetworkArchitecture.Dcgan } => 1,
            "discriminator.classes.weight" when _config.Model.Discriminator is null => 0,
            _ => null,
        };

    /// <summary>Returns true for the tensors of <c>model.encoder</c>. No trial trains them, so they always come from the trial's own file.</summary>
    private bool IsPretrained(TensorSpec tensor) =>
        _config.Model.Encoder is not null && tensor.Name.StartsWith("encoder.", StringComparison.Ordinal);

    /// <summary>
    /// Returns the axis whose last rows belong to the classes. Null if there is none, or the classes are the same. An exported network shows such
    /// an axis only if the number of classes changes.
    /// </summary>
    private int? FindClassAxis(TensorSpec tensor, TensorRecord old)
    {
        var added = _classes.Count - _oldClasses.Count;
        var shape = tensor.Shape;
        var network = tensor.Name.StartsWith("generator.", StringComparison.Ordinal)
            ? _config.Model.Generator
            : _config.Model.Discriminator;
        IEnumerable<int> candidates = (_config.Step?.File ?? network, FindBuiltInClassAxis(tensor)) switch
        {
            _ when _classes.SequenceEqual(_oldClasses) || IsPretrained(tensor) => [],
            (_, { } known) => [known],
            (not null, _) when added != 0 => Enumerable.Range(0, shape.Length),
            _ => [],
        };
        return candidates
            .Where(axis =>
                shape[axis] >= _classes.Count
                && old.Shape.SequenceEqual(shape.Select((size, i) => i == axis ? size - added : size))
            )
            .Select(axis => (int?)axis)
            .FirstOrDefault();
    }

    /// <summary>Returns the checkpoint's tensors that are constants in a user's step. They aren't part of the trial's state, so it can't take them.</summary>
    private IEnumerable<string> ListFrozen(TrainingTask task) =>
        from tensor in (task as StepTask)?.Tensors.File.Description.Tensors ?? []
        where tensor.Role == TensorRole.Constant && _weights.ContainsKey(tensor.Name)
        select tensor.Name;

    private string Describe(TrainingTask task)
    {
        var all = task.State.SelectMany(tensors => tensors.Layout.Tensors).Where(one => !IsPretrained(one)).ToList();
        var known = all.FindAll(one => _weights.ContainsKey(one.Name));
        var byClass = known.FindAll(one => FindClassAxis(one, _weights[one.Name]) is not null);
        var taken = byClass.Union(known.Where(one => IsTakenWhole(one, _weights[one.Name]))).ToList();
        var source = $"{_manifest.TrialId} at step {_manifest.Step}";
        if (!taken.Exists(one => one.Shape.Length > 1))
        {
            var advice = _config.Step is null
                ? "keep its task and its settings below model, such as model.width"
                : "keep their names and sizes. To give weights to a frozen network, call load_into before you save the step";
            throw new TrainingConfigException(
                $"{StartFields.Field}: no layer of {source} fits this trial's networks; {advice}."
            );
        }

        List<string> parts = [$"starts from {source}, and takes {taken.Count} of {all.Count} tensors"];
        Add("networks of which no layer fits", NetworksOf(all).Except(NetworksOf(taken)));
        Compare("generated images", _manifest.Format, _dataset.Preparation?.Format);
        Compare("inputs", _manifest.InputFormat, _dataset.Preparation?.InputFormat);
        Add("tensors that start anew", all.Except(taken).Select(one => one.Name));
        Add("tensors that this step keeps frozen, with the values in its own file", ListFrozen(task));
        Add("tensors with rows for the classes", byClass.Select(one => one.Name));
        if (byClass.Count > 0)
        {
            Add("classes that keep their rows", _classes.Intersect(_oldClasses));
            Add("classes that start anew", _classes.Except(_oldClasses));
        }

        var ownFile = _config.Step?.File ?? _config.Model.Generator ?? _config.Model.Discriminator;
        if (_classes.Count == _oldClasses.Count && ownFile is not null)
        {
            Add(
                "classes that take the place of another in your own networks",
                _classes.Zip(_oldClasses).Where(pair => pair.First != pair.Second).Select(pair => pair.First)
            );
        }

        return string.Join("; ", parts);

        static IEnumerable<string> NetworksOf(List<TensorSpec> tensors) =>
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

        void Add(string what, IEnumerable<string> names)
        {
            if (names.ToList() is { Count: > 0 } list)
            {
                parts.Add($"{what}: {CountText.List(list, MaxNamed)}");
            }
        }
    }
}
