using DivCo.Formats;

namespace DivCo.Sweeps;

/// <summary>A value that was estimated from random samples.</summary>
/// <param name="Error">Standard error of the value. 0 if it's unknown.</param>
public readonly record struct Estimate(double Value, double Error)
{
    /// <summary>Reads a metric and its standard error. The value is NaN if the metric is missing.</summary>
    public static Estimate Read(IReadOnlyDictionary<string, double> metrics, string name)
    {
        // A user may give psnr_error another meaning.
        var errorName = name + MetricNames.ErrorSuffix;
        var error = MetricNames.IsError(errorName) ? metrics.GetValueOrDefault(errorName) : 0;
        return new(metrics.GetValueOrDefault(name, double.NaN), double.IsFinite(error) ? error : 0);
    }

    /// <summary>Returns the mean of independent values. The error is NaN if there is only one.</summary>
    public static Estimate Average(IReadOnlyCollection<double> values)
    {
        var mean = values.Average();
        var squares = values.Sum(value => (value - mean) * (value - mean));
        return new(mean, Math.Sqrt(squares / (values.Count - 1) / values.Count));
    }

    /// <summary>
    /// Returns true if noise can explain the difference between two estimates: it's at most twice its standard error. About 95 % of the estimates of
    /// the same value are tied.
    /// </summary>
    public bool IsTiedWith(Estimate other) => Math.Abs(Value - other.Value) <= 2 * double.Hypot(Error, other.Error);
}
