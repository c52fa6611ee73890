using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Gan.Paired;
using DivCo.Training.Gan.Unpaired;
using DivCo.Training.Python;
using DivCo.Training.Settings;

namespace DivCo.Training.Offline;

/// <summary>The rows of one step, with their random crops and transforms, in a file for <c>Trial.batch</c>. They don't depend on any weights.</summary>
/// <param name="Names">The name of each row, such as its file.</param>
/// <param name="Shards">The tensors of each shard in the file. Null if the file comes from <c>torch.save</c>, with a list of the shards.</param>
public sealed record StepBatch(IReadOnlyList<string> Names, IReadOnlyList<IReadOnlyList<TensorEntry>>? Shards)
{
    /// <summary>Writes the rows of a built-in task, as one shard. Needs neither Python nor libtorch.</summary>
    /// <param name="step">Counted from 1.</param>
    /// <exception cref="DatasetException">A row is damaged.</exception>
    public static StepBatch Write(FileStream file, TrainingConfig config, Dataset dataset, int step)
    {
        var source = BatchSource.For(dataset);
        var rows = ChooseBuiltInRows(source, config, dataset, step - 1).ToList();
        var values = rows.ConvertAll(row => source.ReadRow(config.Seed, row));
        List<TensorEntry> entries = [];
        foreach (var (position, field) in source.Fields.Index())
        {
            entries.Add(TensorEntry.For(field, rows.Count, file.Position));
            values.ForEach(row => file.Write(row[position]));
        }

        return new(rows.ConvertAll(Name), [entries]);

        string Name(DrawnRow row) => string.Join(" + ", row.Indexes.Select((index, at) => dataset.NameRow(at, index)));
    }

    /// <summary>Writes rows of a step's own Dataset, which a new child reads.</summary>
    /// <param name="step">Counted from 1.</param>
    /// <param name="trained">One of the trial's checkpoints. Null if it has none.</param>
    /// <param name="differs">Called if the Dataset isn't that of <paramref name="trained"/>.</param>
    /// <exception cref="ChildException">The child can't start, or the user's code has failed.</exception>
    public static StepBatch Write(
        FileStream file,
        TrainingConfig config,
        ChildHost host,
        int step,
        WrittenCheckpoint? trained,
        Action<string> differs
    )
    {
        using var python = PythonStep.Open(config, host, host.Kill);
        var known = trained is null ? null : PythonStepOutline.Read(trained.Path, trained.Manifest).Rows;
        if (known is not null && known != python.Definition.Rows?.Fingerprint)
        {
            differs("its Dataset has other examples than in the training");
        }

        var batches = PythonStepBatches.Create(config, python);
        var shards = Enumerable.Range(0, config.DataShards).Select(shard => batches.Get(step - 1, shard));
        var names = python.Child.Call(new DatasetRole.WriteBatches(file.SafeFileHandle, [.. shards]));
        return new(names, Shards: null);
    }

    /// <param name="step">Number of completed steps.</param>
    private static IEnumerable<DrawnRow> ChooseBuiltInRows(
        BatchSource source,
        TrainingConfig config,
        Dataset dataset,
        int step
    ) =>
        BuiltInGan.Of(config).Scheme switch
        {
            GanScheme.Alternating => Enumerable
                .Range(step * config.DiscriminatorUpdates, config.DiscriminatorUpdates)
                .SelectMany(batch => source.DrawRows(config, batch)),
            GanScheme.BicycleGan or GanScheme.Pix2Pix => ShardBatch.ListRows(config, (ImagePairs)dataset, step),
            GanScheme.Drit => new DomainBatches(config, (ImageDomains)dataset).ListRows(step),
        };
}
