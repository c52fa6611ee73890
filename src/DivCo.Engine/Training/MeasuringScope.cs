namespace DivCo.Training.Children;

/// <summary>The time in which a thread makes the samples or the metrics of a step. It sets <see cref="ChildException.MeasuredStep"/>.</summary>
/// <remarks>A catch block would be too late: the training shares the child, and may rethrow its failure first.</remarks>
internal sealed class MeasuringScope : IDisposable
{
    private static readonly AsyncLocal<int?> _step = new();

    private readonly int? _outer = Step;

    public MeasuringScope(int step) => _step.Value = step;

    /// <summary>Null outside of all scopes.</summary>
    public static int? Step => _step.Value;

    public void Dispose() => _step.Value = _outer;
}
