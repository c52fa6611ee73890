using DivCo.Children;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Gan.Paired;
using DivCo.Tasks.Gan.Unpaired;

namespace DivCo.Tasks.Gan;

/// <summary>Writer of a built-in task's <see cref="StepBatch"/>.</summary>
public static class TaskBatch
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
