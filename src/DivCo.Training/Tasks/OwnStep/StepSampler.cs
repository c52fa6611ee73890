using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.OwnStep;

/// <summary>Runs a step's methods <c>sample</c> and <c>measure</c> in float32, with its own copy of the weights. It needs no data set.</summary>
internal sealed class StepSampler : IDisposable
{
    /// <summary>The index of the random numbers of <c>measure</c>. Those of the samples follow.</summary>
    private const int MeasureIndex = 0;

    private readonly List<FlatTensors> _state = [];
    private readonly StepTensors _tensors;
    private readonly StepFunction _sample;
    private readonly StepFunction? _measure;

    /// <param name="file">A step that has the method <c>sample</c>, or its outline.</param>
    public StepSampler(StepFile file, TrainingConfig config, ComputeDevice device)
    {
        var step = file.Description;
        _tensors = new StepTensors(
            file,
            new StepSettings(config.Spec, file.Defaults),
            config.DataShards,
            device,
            Allocate
        );
        _sample = new StepFunction(step.Sample!, _tensors);
        _measure = step.Measure is null ? null : new StepFunction(step.Measure, _tensors);
        Inputs = [.. step.Batch.IntersectBy(step.Sample!.ListInputs(InputKind.Batch), tensor => tensor.Name)];
        Outputs = [.. step.Samples];

        FlatTensors Allocate(TensorLayout layout)
        {
            _state.Add(new FlatTensors(layout, device));
            return _state[^1];
        }
    }

    /// <summary>The weights and buffers, in the layouts of the training. They are zeros until the caller loads a checkpoint.</summary>
    public IReadOnlyList<FlatTensors> State => _state;

    /// <summary>The tensors of the data that <c>sample</c> reads.</summary>
    public IReadOnlyList<TensorField> Inputs { get; }

    /// <summary>The tensors that <c>sample</c> returns.</summary>
    public IReadOnlyList<TensorField> Outputs { get; }

    public bool IsRandom => _sample.IsRandom;

    private ComputeDevice Device => _tensors.Device;

    /// <summary>Makes the sample of one row. Its random numbers depend on the last three arguments, so all checkpoints get the same.</summary>
    /// <param name="hostRow">The <see cref="Inputs"/> by name, [1, ...], in host memory.</param>
    /// <param name="step">The step of the weights.</param>
    /// <returns>The <see cref="Outputs"/>, [1, ...], on the device.</returns>
    public Tensor[] Sample(IReadOnlyDictionary<string, Tensor> hostRow, int step, ulong seed, int row, int draw)
    {
        var call = CreateCall(step, seed, row, draw, MeasureIndex + 1) with
        {
            Data = input => Device.Upload(hostRow[input.Name]),
        };
        return Device.Evaluate(() => _sample.Call(call).Results);
    }

    /// <summary>Returns the results of <c>measure</c> for one row.</summary>
    /// <param name="hostRow">The tensors of the data by name, [1, ...], in host memory.</param>
    /// <param name="sample">The result of <see cref="Sample"/>.</param>
    public double[] Measure(IReadOnlyDictionary<string, Tensor> hostRow, Tensor[] sample, int step, int row)
    {
        if (_measure is null)
        {
            return [];
        }

        using var scope = NewDisposeScope();
        var samples = _sample.Method.Results.Zip(sample).ToDictionary();
        var call = CreateCall(step, seed: 0, row, draw: 0, MeasureIndex) with
        {
            Data = input => input.Kind == InputKind.Sample ? samples[input.Name] : Device.Upload(hostRow[input.Name]),
        };
        return ComputeDevice.Read<double>(Device.Evaluate(() => stack(_measure.Call(call).Results).to(float64)));
    }

    public void Dispose()
    {
        _tensors.Dispose();
        _state.ForEach(tensors => tensors.Dispose());
    }

    private StepCall CreateCall(int step, ulong seed, int row, int draw, int index) =>
        new(Device.From<long>([step]), seed, () =>
            Device.Upload(DeviceNoise.CreateAddresses(StreamPurpose.OwnSample, draw, (row, index)))
        );
}
