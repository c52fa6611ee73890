using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.PythonSteps;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using TaskNames = DivCo.Training.Rules.Tasks;

namespace DivCo.Training.Export;

/// <summary>A user's step with the averaged weights of a checkpoint, for samples and metrics. One thread at a time may use it.</summary>
/// <remarks>Every method that makes samples may throw a <see cref="StepException"/>.</remarks>
public sealed class TrainedStep
{
    /// <summary>Number of batches that the loaders of a step's own Dataset read ahead.</summary>
    private const int LaterBatches = 4;

    private readonly StepSampler _sampler;
    private readonly BatchRunner _runner;

    private TrainedStep(StepSampler sampler, SampleOptions options)
    {
        _sampler = sampler;
        _runner = options.Runner with { Threads = 1 };
        Config = options.Config;
        Probe = sampler.Probe(options.Example, Config.BatchSize / Config.DataShards, options.Measures);
        RowsPerBatch = Probe.Rows;
    }

    public StepProbe Probe { get; }

    /// <summary>Number of rows that each call of <c>sample</c> gets. Set it to 1 if the server's rows have different shapes.</summary>
    public int RowsPerBatch { get; set; }

    internal TrainingConfig Config { get; }

    internal CancellationToken Abort => _runner.Abort;

    /// <summary>Returns true if a tensor is an image in [-1, 1]: the trial's data are images, and the tensor has their channels.</summary>
    public bool IsImage(TensorField field) => FindFormat(field, Config) is not null;

    /// <summary>Borrows a child, and calls <paramref name="use"/>. Afterwards, the child's state is exactly what it was before.</summary>
    /// <param name="checkpoint">Null for the weights that the step has now.</param>
    /// <exception cref="CheckpointException">The step has extra state, and its file is missing or damaged.</exception>
    /// <exception cref="TrainingConfigException">A sample or a metric has a name that isn't allowed.</exception>
    internal static T Use<T>(
        PythonStep step,
        StepCheckpoint? checkpoint,
        SampleOptions options,
        Func<TrainedStep, T> use
    )
    {
        using var loan = step.Borrow(options.Runner.Abort);
        using var sampler = new StepSampler(step.Child);
        var hasExtraState = sampler.Begin(checkpoint, options.Seed ?? options.Config.Seed);
        try
        {
            if (hasExtraState && checkpoint is not null)
            {
                sampler.LoadExtraState(checkpoint);
            }

            return use(new TrainedStep(sampler, options));
        }
        finally
        {
            // The training may go on after a cancellation. If the child has failed, this throws the same exception again.
            sampler.End();
        }
    }

    /// <summary>Returns the format in which an image is read and written. Null if the tensor isn't an image.</summary>
    internal static PixelFormat? FindFormat(TensorField field, TrainingConfig config)
    {
        if (config.Task == TaskNames.Tensors || field is not { IsInteger: false, Shape: [var channels, > 0, > 0] })
        {
            return null;
        }

        var format = InputImages.GetFormat(config, ofInputs: field.Name == "input");
        return format.ModelChannels == channels ? format : null;
    }

    /// <summary>Returns <paramref name="count"/> samples: one of each row, then a second one of each, and so on.</summary>
    internal IEnumerable<SampleResult> Sample(IReadOnlyList<StepRow> rows, long count, SampleRequest request)
    {
        List<TensorField> blanks = [.. Probe.Batch.IntersectBy(Probe.Sized, field => field.Name)];
        return RunBatches("generating samples", rows, count, batch => _sampler.Sample(batch, request, blanks));
    }

    /// <summary>Returns the data of rows, as <c>sample</c> would get them.</summary>
    internal IEnumerable<SampleResult> Read(IReadOnlyList<StepRow> rows, SampleRequest request) =>
        RunBatches("reading rows", rows, rows.Count, batch => _sampler.Read(batch, request));

    /// <summary>Returns the first rows with their data, and without samples.</summary>
    internal List<StepPicture.Row> ReadForPicture(IEnumerable<StepRow> rows)
    {
        var shown = rows.Take(GanTask.LargestPicture).ToList();
        var data = shown[0].Place is null
            ? shown.Select(row => row.Read())
            : Read(shown, new() { Kept = SampleRequest.All }).Select(row => row.Tensors);
        return
        [
            .. shown.Zip(data, (row, tensors) => new StepPicture.Row(row.Caption, [.. tensors.Where(IsDrawn)], [])),
        ];

        // The caption has the class.
        bool IsDrawn(RowTensor tensor) =>
            tensor.Field.Name != StepRow.Label || Config.Task != TaskNames.ClassConditional;
    }

    /// <summary>Returns the first rows with their data and their samples.</summary>
    internal List<StepPicture.Row> SampleForPicture(IReadOnlyList<StepRow> rows)
    {
        var shown = ReadForPicture(rows);
        var draws = Probe.IsRandom ? StepPicture.MostDraws : Math.Min(1, Probe.Outputs.Count);
        var samples = Sample([.. rows.Take(shown.Count)], shown.Count * draws, new() { Kept = SampleRequest.All });
        foreach (var (position, sample) in samples.Index())
        {
            shown[position % shown.Count].Draws.Add(sample.Tensors);
        }

        return shown;
    }

    private IEnumerable<SampleResult> RunBatches(
        string activity,
        IReadOnlyList<StepRow> rows,
        long count,
        Func<SampleBatch, List<SampleResult>> send
    )
    {
        var size = RowsPerBatch;
        var batches = (count + size - 1) / size;
        return _runner.Run(activity, batches, number => send(CreateBatch(number))).SelectMany(results => results);

        SampleBatch CreateBatch(long number)
        {
            var later = Enumerable.Range(1, (int)Math.Min(LaterBatches, batches - number - 1));
            var own = (int)Math.Min(size, count - (number * size));
            return new(number, ListRows(number), own, later.Select(ahead => ListRows(number + ahead)));
        }

        List<StepRow> ListRows(long number) =>
            [
                .. Enumerable
                    .Range(0, size)
                    .Select(row => rows[(int)(Math.Min(count - 1, (number * size) + row) % rows.Count)]),
            ];
    }
}
