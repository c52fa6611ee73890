using DivCo.Training.Config;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>A metric exported from PyTorch. It returns one number for each row. Its weights never change, so checkpoints don't have them.</summary>
internal sealed class ExportedMetric : IDisposable
{
    private readonly FlatTensors _parameters;
    private readonly FlatTensors _buffers;

    private ExportedMetric(MetricFile file, Dictionary<string, long[]> shapes, ComputeDevice device)
    {
        Network = new ExportedNetwork(ExportedArchive.Read(file.Path), file.Name, device);
        if (Network.Roles.Inputs is not { } names)
        {
            throw new ExportedNetworkException("it doesn't name its inputs; write it with divco.metrics.save_metric");
        }

        if (names.Except(shapes.Keys).ToList() is [var missing, ..])
        {
            throw new ExportedNetworkException(
                $"it takes {ExportedNetworkException.Quote($"{missing}")}, which it can't get here; use only {string.Join(", ", shapes.Keys)}"
            );
        }

        Network.Fit([.. names.Select(name => (name, shapes[name]))], [("values", [])]);
        _parameters = InitialWeights.Create(Network.Parameters, seed: 0, device);
        _buffers = InitialWeights.Create(Network.Buffers, seed: 0, device);
    }

    public ExportedNetwork Network { get; }

    /// <exception cref="TrainingConfigException">The file doesn't fit the trial. The message names the field, the problem and what to do.</exception>
    public static ExportedMetric Open(MetricFile file, MetricInputs<long[]> shapes, ComputeDevice device) =>
        ExportedNetwork.Explain(file.Field, file.Path, () => new ExportedMetric(file, shapes.ByName(), device));

    /// <summary>Returns the sum over all rows, a float64 scalar. The module runs as after <c>eval()</c>, in float32, on copies of its inputs.</summary>
    /// <param name="inputs">The result of <see cref="MetricInputs{T}.ByName"/>.</param>
    public Tensor Sum(Dictionary<string, Tensor> inputs)
    {
        Tensor[] copies = [.. Network.TaskInputs.Select(input => inputs[input.Name].to(float32, copy: true))];
        return PrecisionScope
            .WithoutAutocast(() =>
                Network.Call(_parameters.Constants, new CallBuffers(_buffers, Result: null), copies)[0]
            )
            .to(float64)
            .sum();
    }

    public void Dispose()
    {
        _parameters.Dispose();
        _buffers.Dispose();
    }
}
