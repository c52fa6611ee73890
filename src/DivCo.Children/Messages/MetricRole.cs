using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The message to one of a trial's own metrics. <c>divco/_child/evaluation/metric_modules.py</c> answers it.</summary>
public static class MetricRole
{
    /// <summary>Returns the metric of each row alone. It gets those of the tensors that its method <c>forward</c> names.</summary>
    public sealed record MeasureRows(SafeFileHandle File, IReadOnlyList<TensorEntry> Entries) : ChildRequest<double[]>;
}
