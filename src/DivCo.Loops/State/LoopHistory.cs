using DivCo.Children;
using DivCo.Engine.Diagnosis;

namespace DivCo.Loops;

/// <summary>The numbers that a loop has returned so far, and the picture of its latest validation.</summary>
internal sealed class LoopHistory(PythonStep python, Action<string> warn)
{
    private bool _hasWarnedOfLoss;

    /// <summary>That of the latest validation, until <see cref="TakePicture"/>. Only rank 0 has one.</summary>
    private byte[]? _picture;

    public TrainingHistory Current { get; set; } = TrainingHistory.Empty;

    /// <summary>Returns the picture of the latest validation as PNG, only once. Null if there is none.</summary>
    public byte[]? TakePicture() => Interlocked.Exchange(ref _picture, null);

    /// <summary>Adds the numbers of some steps, for all shards. Only the last of them can have a validation, which ends a span.</summary>
    public void Add(int lastStep, IReadOnlyList<ChildRecord> records, string? mainLoss)
    {
        var known = Current.Losses.Keys.ToHashSet();
        List<UpdateRecord> updates = [];
        foreach (var record in records)
        {
            var step = lastStep - records.Count + 1 + updates.Count;
            var curves = LoopMetrics.SelectCurves(record.Curves, known, warn);
            known.UnionWith(curves.Keys);
            updates.Add(LoopMetrics.CreateRecord(step, python.Definition, record with { Curves = curves }));
            WarnOfFirstNonFinite(step, curves);
        }

        Current = Current.Add(updates, mainLoss);
        if (records[^1].Validation is { } returned)
        {
            Current = Current with { Validation = NameValidation(lastStep, returned) };
        }
    }

    /// <summary>Names the results of a validation. They don't become part of the history.</summary>
    public LatestValidation NameValidation(int step, IReadOnlyDictionary<string, double> returned) =>
        LoopMetrics.NameValidation(step, returned, Current, warn);

    /// <summary>Fetches the picture of the validation that the children have just finished.</summary>
    public void ReadPicture()
    {
        try
        {
            _picture = python.Group.Leads
                ? ValidationPictures.EncodePng(python.Child.Call(new TrainingRole.ReadPictures()))
                : null;
        }
        catch (InvalidDataException e)
        {
            throw python.Child.Reject(e.Message);
        }
    }

    private void WarnOfFirstNonFinite(int step, IReadOnlyDictionary<string, double> curves)
    {
        if (!_hasWarnedOfLoss && LoopMetrics.DescribeNonFinite(step, curves) is { } warning)
        {
            _hasWarnedOfLoss = true;
            warn(warning);
        }
    }
}
