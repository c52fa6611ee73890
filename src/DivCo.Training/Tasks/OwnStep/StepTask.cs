using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Rules;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.OwnStep;

/// <summary>
/// The task of a step that the user wrote in PyTorch. A shard is what one process of DistributedDataParallel is: it runs each update on its own
/// rows, with its own random numbers, and the gradients are averaged.
/// </summary>
internal sealed class StepTask : TrainingTask
{
    private readonly Func<int, int, Tensor[]> _readBatch;
    private readonly Dictionary<string, int> _fields;
    private readonly Dictionary<FlatTensors, OptimizerConfig> _optimizers;

    private StepTask(StepFile file, TrainingConfig config, Dataset dataset, ComputeDevice device)
        : base(config, dataset, device)
    {
        var source = BatchSource.For(dataset);
        StepCheck.ThrowIfUnfit(file, config, source.Fields);
        _readBatch = source.CreateSampler(config);
        _fields = source.Fields.Index().ToDictionary(field => field.Item.Name, field => field.Index);

        var settings = new StepSettings(config.Spec, file.Defaults);
        Tensors = Own(new StepTensors(file, settings, Grid.Data, device, Allocate));
        _optimizers = file.Description.Networks.ToDictionary(Tensors.GetNetwork, name => settings.GetOptimizer(name));
        Generating = [.. file.Description.Networks.Select(Tensors.GetNetwork)];
        Updates = [.. file.Description.Updates.Select((update, index) => new RecordedUpdate(this, update, index))];
    }

    public StepTensors Tensors { get; }

    public override int UpdatesPerStep => StepFields.MaxUpdates;

    /// <summary>Creates the task of a trial with a step. All weights and buffers are zeros.</summary>
    /// <exception cref="TrainingConfigException">The file can't be used, or doesn't fit the trial or its data.</exception>
    public static StepTask Open(TrainingConfig config, Dataset dataset, ComputeDevice device)
    {
        var path = config.Step!.File;
        return ExportedNetwork.Explain(StepFile.Field, path, () =>
            new StepTask(StepFile.Read(path), config, dataset, device)
        );
    }

    public override int KindOf(int step) => ListDue(step).Sum(index => 1 << index);

    public override OptimizerConfig FindOptimizer(FlatTensors tensors) => _optimizers[tensors];

    /// <summary>Returns the inputs of a method in this step. Its random numbers depend on the seed, the step, the method and the shard.</summary>
    /// <param name="method">A number that no other method of the step has.</param>
    public StepCall CreateCall(int method, int shard)
    {
        var time = Inputs.GetOrCreate(nameof(StepCall.Step), step => [ComputeDevice.Cpu.From<long>([step])])[0];
        return new StepCall(time, Config.Seed, GetAddress)
        {
            Shard = shard,
            Data = input => GetBatch(shard).Tensors[_fields[input.Name]],
        };

        Tensor GetAddress() =>
            Inputs.GetOrCreate((StreamPurpose.OwnStep, method, shard), step =>
                [DeviceNoise.CreateAddresses(StreamPurpose.OwnStep, step, (shard, method))]
            )[0];
    }

    private Batch GetBatch(int shard) =>
        Cache(shard, nameof(Batch), () =>
            new Batch(Inputs.GetOrCreate((nameof(Batch), shard), step => _readBatch(step, shard)))
        );

    /// <summary>The rows of a shard, which all updates of a step share.</summary>
    private sealed class Batch(Tensor[] tensors) : IDisposable
    {
        public Tensor[] Tensors { get; } = Array.ConvertAll(tensors, tensor => tensor.DetachFromDisposeScope());

        public void Dispose() => Array.ForEach(Tensors, tensor => tensor.Dispose());
    }
}
