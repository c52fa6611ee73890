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

    /// <summary>Adds the numbers of a step, for all shards.</summary>
    public void Add(int step, ChildRecord record, string? mainLoss)
    {
        var curves = LoopMetrics.SelectCurves(record.Curves, Current.Losses.Keys.ToHashSet(), warn);
        var numbers = LoopMetrics.CreateRecord(step, python.Definition, record with { Curves = curves });
        var history = Current.Add([numbers], mainLoss: mainLoss);
        if (!_hasWarnedOfLoss && LoopMetrics.DescribeNonFinite(step, curves) is { } warning)
        {
            _hasWarnedOfLoss = true;
            warn(warning);
        }

        Current = record.Validation is null
            ? history
            : history with
            {
                Validation = LoopMetrics.NameValidation(step, record.Validation, history, warn),
            };
    }

    /// <summary>Names the results of a validation that doesn't become part of the history.</summary>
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
}
