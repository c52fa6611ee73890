using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Sampling;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>A user's step in a child that only makes samples. It has the trial's arguments and seed, and needs no proof.</summary>
public sealed class OfflinePythonStep : IDisposable
{
    private const int MaxValues = 1 << 26;

    private readonly PythonStep _step;
    private readonly PythonStepCheckpoint _checkpoint;
    private readonly TrainingConfig _config;
    private readonly ChildHost _host;
    private readonly string? _trainedRows;

    /// <summary>Starts a child, and runs the user's code there.</summary>
    /// <param name="folder">The checkpoint's folder.</param>
    /// <param name="loadsData">False to leave the step's own Dataset unopened.</param>
    /// <exception cref="ChildException">The child can't start, or the user's code has failed.</exception>
    /// <exception cref="CheckpointException">The checkpoint is damaged.</exception>
    public OfflinePythonStep(
        TrainingConfig config,
        string folder,
        CheckpointManifest manifest,
        ChildHost host,
        bool loadsData
    )
    {
        _config = config;
        _host = host;
        var outline = PythonStepOutline.Read(folder, manifest);
        _trainedRows = outline.Rows;
        TrainingFields =
        [
            .. from tensor in outline.Row
            where tensor.Shape.All(side => side > 0)
            where tensor.Shape.Aggregate(1.0, (values, side) => values * side) <= MaxValues
            select new TensorField(tensor.Name, [.. tensor.Shape], IsInteger: false),
        ];
        _checkpoint = PythonStepCheckpoint.Read(folder, manifest, config);
        try
        {
            _step = PythonStep.Open(config, host, loadsData, host.Kill);
            _step.Form = outline.Form;
        }
        catch
        {
            _checkpoint.Dispose();
            throw;
        }
    }

    /// <summary>The shapes of the tensors in a row of the training. All count as floats.</summary>
    public IReadOnlyList<TensorField> TrainingFields { get; }

    /// <summary>True if the step's own Dataset is open, and differs from that of the training.</summary>
    public bool HasOtherRows => _step.Definition.Rows is { } rows && rows.Fingerprint != _trainedRows;

    /// <summary>Returns rows of the step's own Dataset. Null if it has none of that kind, or isn't open.</summary>
    public DataRows? FindRows(bool areHeldOut) => DatasetRows.Find(() => _step, areHeldOut, _config, _host.Kill);

    /// <summary>Gives the step the checkpoint's weights, and calls <paramref name="use"/>.</summary>
    /// <param name="example">The row with which to probe the step.</param>
    /// <param name="measures">False if <paramref name="use"/> doesn't need <c>measure</c>.</param>
    /// <exception cref="ChildException">The step's frozen tensors aren't those of the training, or its code has failed.</exception>
    public T Use<T>(DataRow example, bool measures, Func<PythonStepSampler, T> use) =>
        PythonStepSampler.Use(
            _step,
            _checkpoint,
            new(_config, _host, example, _host.Kill) { Measures = measures },
            use
        );

    public void Dispose()
    {
        _step.Dispose();
        _checkpoint.Dispose();
    }
}
