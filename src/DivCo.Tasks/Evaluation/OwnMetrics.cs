using System.Runtime.InteropServices;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Evaluation;

/// <summary>
/// The metrics that a trial names in <c>metrics</c>. Each runs in a child Python of its own, which starts at the first call. They run on the CPU,
/// so they take none of a GPU's memory. One thread at a time may use this class.
/// </summary>
internal sealed class OwnMetrics(IReadOnlyDictionary<string, ModuleFile> metrics, ChildHost host) : IDisposable
{
    /// <summary>Number of images that a metric is averaged over, if the data set has so many.</summary>
    public const int Samples = 128;

    private readonly Dictionary<string, ModuleProcess> _children = metrics.ToDictionary(
        metric => metric.Key,
        metric => new ModuleProcess(
            $"trial.metrics.{metric.Key}: {metric.Value.Name} cannot be used",
            metric.Value,
            host with
            {
                Gpu = null,
                Occupy = () => null,
            },
            (file, isCode) => new SetupRole.OpenMetric(file, isCode, metric.Value.Name)
        )
    );

    /// <summary>Returns the value of each metric for each row. A row's value doesn't depend on the other rows.</summary>
    /// <param name="inputs">At least one tensor. All have the same number of rows.</param>
    /// <exception cref="EvaluationException">A metric can't be loaded, or has failed. The message starts with its field.</exception>
    /// <exception cref="ChildException">A child has ended.</exception>
    public Dictionary<string, double[]> Measure(IReadOnlyList<MetricInput> inputs, CancellationToken cancel)
    {
        using var file = new SharedFile();
        List<TensorEntry> entries = [];
        foreach (var input in inputs)
        {
            entries.Add(new(input.Name, "F32", input.Shape, Offset: file.Length));
            file.Write(file.Length, MemoryMarshal.AsBytes(input.Values.AsSpan()));
        }

        return _children.ToDictionary(child => child.Key, child => Ask(child.Key, child.Value));

        double[] Ask(string name, ModuleProcess child)
        {
            var values = child.Call(new MetricRole.MeasureRows(file.Handle, entries), cancel);
            return values.Length == inputs[0].Shape[0]
                ? values
                : throw new ChildException(
                    ChildFault.Crash,
                    $"the Python of metrics.{name} has measured other examples"
                );
        }
    }

    public void Dispose()
    {
        foreach (var child in _children.Values)
        {
            child.Dispose();
        }
    }
}
