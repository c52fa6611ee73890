using DivCo.Formats;
using DivCo.Images;

namespace DivCo.Tasks.Data;

/// <summary>The facts for the report on a folder of images.</summary>
/// <param name="HeldOut">Null if no rows are held out.</param>
/// <param name="Repeated">The held-out rows that are also trained on.</param>
public sealed record DataSurvey(SplitSurvey Training, SplitSurvey? HeldOut, RowList Repeated)
{
    private const int ShownRows = 3;

    /// <summary>A row is long if it has this size, and <see cref="TimesItsCrop"/> times that of its crop. Reading it then takes a millisecond or more.</summary>
    private const int LongRowBytes = 4 << 20;

    private const int TimesItsCrop = 16;

    /// <summary>Reads some rows of a folder for their values, and compares all rows of the two splits.</summary>
    /// <param name="heldOut">Null if there are no held-out rows.</param>
    /// <exception cref="DatasetException">A row is damaged.</exception>
    public static DataSurvey Create(Dataset training, Dataset? heldOut)
    {
        const int MostRows = 128;
        return new(
            SplitSurvey.Create(training, MostRows),
            heldOut is null ? null : SplitSurvey.Create(heldOut, MostRows / 4),
            heldOut is null ? RowList.Empty : RowList.Create(training.FindRepeatedRows(heldOut))
        );
    }

    /// <summary>Returns a warning if the rows of a folder are so much larger than their crops that training waits for them. Otherwise null.</summary>
    public static string? FindLongRows(Dataset training)
    {
        var stored = training.MeanRowBytes;
        var values = BatchSource.For(training).Fields.Sum(field => (double)field.Bytes) / sizeof(float);
        return stored >= LongRowBytes && stored >= TimesItsCrop * sizeof(float) * values
            ? $"an example has {CountText.FormatBytes((long)stored)} on average, and each step reads and checks all of it for one small crop; "
                + "if the training waits for its data, cut the examples into pieces of about 1 MB"
            : null;
    }

    /// <summary>Returns what doesn't stop a training, but spoils its results.</summary>
    public IEnumerable<string> FindWarnings()
    {
        if (Repeated.Count > 0)
        {
            yield return $"{CountText.Format(Repeated.Count, "validation example")} {CountText.Verb(Repeated.Count, "is", "are")} also trained on, "
                + $"which flatters the metrics if there are many: {string.Join(", ", Repeated.List(ShownRows))}; remove one of each pair";
        }
    }
}
