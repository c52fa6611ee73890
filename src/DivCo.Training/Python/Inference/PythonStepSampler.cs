using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Pictures;
using DivCo.Training.Sampling;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The sampler of a Python step. It calls the step's methods <c>sample</c> and <c>measure</c>. One thread at a time may use it.</summary>
/// <remarks>Every method that makes samples may throw a <see cref="ChildException"/>.</remarks>
public sealed class PythonStepSampler : Sampler
{
    /// <summary>Number of batches that the loaders of a step's own Dataset read ahead.</summary>
    private const int LaterBatches = 4;

    private readonly SamplingMessages _messages;
    private readonly CancellationToken _abort;

    private PythonStepSampler(SamplingMessages messages, SampleOptions options)
    {
        _messages = messages;
        _abort = options.Abort;
        Config = options.Config;
        Features = new ChildFeatureSource(messages, options.Host);

        // The child can't collate the parts of a Dataset's rows.
        var rows = options.Example is { Place: not null, IsCut: true } ? 1 : Config.ShardRows;
        Probe = messages.Probe(options.Example, rows, options.Measures);
    }

    public override SampleProbe Probe { get; }

    internal TrainingConfig Config { get; }

    internal override FeatureSource Features { get; }

    /// <summary>The tensors of which <c>sample</c> reads only the shape. A row that lacks them gets zeros.</summary>
    private List<TensorField> Blanks => [.. Probe.Batch.IntersectBy(Probe.Sized, blank => blank.Name)];

    /// <summary>Returns true if a tensor is an image in [-1, 1]: the trial's data are images, and the tensor has their channels.</summary>
    public bool IsImage(TensorField field) => InputImages.FindFormat(field, Config) is not null;

    /// <summary>Borrows a child, and calls <paramref name="use"/>. Afterwards, the child's state is exactly what it was before.</summary>
    /// <param name="checkpoint">Null for a check before the training, whose values nobody sees.</param>
    /// <exception cref="CheckpointException">The file with the state of the model is missing or damaged.</exception>
    /// <exception cref="TrainingConfigException">A sample or a metric has a name that isn't allowed.</exception>
    internal static T Use<T>(
        PythonStep step,
        PythonStepCheckpoint? checkpoint,
        SampleOptions options,
        Func<PythonStepSampler, T> use
    )
    {
        using var loan = step.Borrow(options.Abort);
        using var messages = new SamplingMessages(step.Child);
        messages.Begin(checkpoint, step.Carried, step.Form);
        try
        {
            var result = use(new PythonStepSampler(messages, options));
            messages.CheckMeasures(isThorough: checkpoint is null);
            return result;
        }
        finally
        {
            // The training may go on after a cancellation.
            if (!step.Child.HasFailed)
            {
                step.Note(messages.End().Carried);
            }
        }
    }

    internal override IEnumerable<SampleResult> Sample(IEnumerable<Draw> draws, SampleRequest request)
    {
        // The random numbers of a row depend on the size of its batch.
        var fillsBatches = Probe.IsRandom && request is { Series: SampleRequest.Shown, Position: null };
        var first = request.Position ?? request.Skipped;
        foreach (var (rows, later) in LookAhead(draws.Select(draw => draw.Row).Chunk(Probe.Rows)))
        {
            _abort.ThrowIfCancellationRequested();
            var fillers = Enumerable.Repeat(rows[^1], fillsBatches ? Probe.Rows - rows.Length : 0);
            var batch = new SampleBatch(first, [.. rows, .. fillers], rows.Length, later);
            first += rows.Length;
            foreach (var sample in _messages.Sample(batch, request, Blanks))
            {
                yield return sample;
            }
        }
    }

    internal override SizeRule FindSizes(RowGrid grid, GridTensor input, DataRow example)
    {
        var row = grid.CutMiddle(example.Read(), input.Field.Name, grid.Crop);
        var request = new SampleRequest(Seed: 0, SampleRequest.Judged) { Position = 0 };
        return new DeclaredSizes(Probe.Tiling, grid, input).CreateRule(size =>
        {
            var resized = example.WithTensors(grid.Cut(row, new int[size.Length], size));
            var sample = Sample([new(resized, Condition: 0, Number: 0)], request).Single();
            return [.. sample.Tensors.Select(tensor => tensor.Field)];
        });
    }

    internal override Measures MeasureBatch(DataRow[] rows, IEnumerable<DataRow[]> later, ulong seed, int number)
    {
        _abort.ThrowIfCancellationRequested();
        return _messages.MeasureBatch(rows, later.Take(LaterBatches), seed, number);
    }

    internal override Measures MeasureSample(DataRow row, IReadOnlyList<RowTensor> sample, int number) =>
        _messages.MeasureSample(row, sample, number);

    internal override Measures Reduce() => _messages.Reduce();

    /// <summary>Returns each batch with the next few.</summary>
    private static IEnumerable<(DataRow[] Rows, DataRow[][] Later)> LookAhead(IEnumerable<DataRow[]> batches)
    {
        Queue<DataRow[]> next = [];
        foreach (var batch in batches)
        {
            next.Enqueue(batch);
            if (next.Count > LaterBatches)
            {
                yield return (next.Dequeue(), next.ToArray());
            }
        }

        while (next.TryDequeue(out var batch))
        {
            yield return (batch, next.ToArray());
        }
    }
}

/// <summary>The settings of a <see cref="PythonStepSampler"/>.</summary>
/// <param name="Example">The row with which to probe the step.</param>
/// <param name="Abort">Stops the work between two batches.</param>
internal sealed record SampleOptions(TrainingConfig Config, ChildHost Host, DataRow Example, CancellationToken Abort)
{
    /// <summary>False if nobody needs <c>measure</c>. It may read more than the example has.</summary>
    public bool Measures { get; init; } = true;
}

/// <summary>The part of a series of samples that one message carries.</summary>
/// <param name="First">Position of its first row in the series. It selects the random numbers.</param>
/// <param name="Count">Number of rows without those that only fill the batch.</param>
/// <param name="Later">The rows of the next batches, for the loaders.</param>
internal sealed record SampleBatch(long First, DataRow[] Rows, int Count, DataRow[][] Later);
