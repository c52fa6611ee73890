namespace DivCo.Engine.Training;

/// <summary>The time in which a thread makes the samples or the metrics of a step. A failure of a child in that time names the step.</summary>
/// <remarks>A catch block would be too late: the training shares the child, and may rethrow its failure first.</remarks>
public sealed class MeasuringScope : IDisposable
{
    private static readonly AsyncLocal<int?> _step = new();

    private readonly int? _outer = Step;

    public MeasuringScope(int step) => _step.Value = step;

    /// <summary>Null outside of all scopes.</summary>
    public static int? Step => _step.Value;

    public void Dispose() => _step.Value = _outer;
}
