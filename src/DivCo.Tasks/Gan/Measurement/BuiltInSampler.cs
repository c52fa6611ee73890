using DivCo.Engine.RandomNumbers;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Sampling;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>The sampler of a built-in task. The rows may come from any split of the task's data. Several threads can use it.</summary>
public sealed class BuiltInSampler : Sampler
{
    private const int MostRows = 16;

    private readonly GanTask _task;
    private readonly IReadOnlyList<FlatTensors> _weights;

    /// <summary>Creates the sampler of a model, which must outlive it.</summary>
    public BuiltInSampler(TrainedModel model)
        : this(model.Task, model.Task.State) { }

    /// <param name="weights">The task's state, or tensors with the same layouts.</param>
    internal BuiltInSampler(GanTask task, IReadOnlyList<FlatTensors> weights)
    {
        _task = task;
        _weights = weights;
    }

    /// <summary>Called on a background thread with each line that a metric or a network for features prints.</summary>
    public Action<string> Printed { get; init; } = _ => { };

    /// <summary>The most rows in one call of the generator.</summary>
    internal int Rows => _task.Config.Model.CountRowsPerCall(MostRows);

    internal override bool IsRandom => _task.LatentDim > 0;

    internal override FeatureSource Features => new DeviceFeatureSource(_task.Device) { Printed = Printed };

    internal override IEnumerable<SampleResult> Sample(IEnumerable<Draw> draws, SampleRequest request) =>
        draws.Chunk(Rows).SelectMany(batch => SampleBatch(batch, request));

    private List<SampleResult> SampleBatch(Draw[] draws, SampleRequest request)
    {
        TorchRuntime.EnterThread();
        var latents = Array.ConvertAll(draws, draw => DrawLatent(draw, request));
        var columns = request.Names.Select(Compute).ToList();
        return [.. draws.Select((_, row) => new SampleResult(columns.ConvertAll(column => column[row])))];

        RowTensor[] Compute(string name) =>
            name == Latents
                ? Array.ConvertAll(latents, latent => new RowTensor(Latents, [latent.Length], latent))
                : Generate(name, draws, latents, request);
    }

    private float[] DrawLatent(Draw draw, SampleRequest request)
    {
        var latent = new float[_task.LatentDim];
        if (request.IsShown)
        {
            _task.DrawFixedLatents(request.Seed, draw.Condition, draw.Number, latent);
        }
        else
        {
            var stream = new PhiloxSequence(request.Seed, StreamPurpose.EvaluationLatent);
            NormalDistribution.Draw(stream, time: 1, draw.Condition, draw.Number, latent);
        }

        return latent;
    }

    private RowTensor[] Generate(string name, Draw[] draws, float[][] drawn, SampleRequest request)
    {
        using var scope = NewDisposeScope();
        var source = DataRow.FindCondition(name);
        var conditions = Array.ConvertAll(draws, draw => draw.Row.Read(source).Values);
        var inputs = new HostTensor<float>([draws.Length, .. _task.Dataset.ConditionShape]);
        var latents = new HostTensor<float>(draws.Length, _task.LatentDim);
        Comparison.Join(conditions).CopyTo(inputs.Values);
        Comparison.Join(drawn).CopyTo(latents.Values);
        var images = _task.Device.Evaluate(() =>
            _task.GenerateEach(
                _weights,
                _task.Device.Upload(inputs),
                latents.Tensor,
                isFromB: source == DataRow.DomainB,
                Array.ConvertAll(draws, draw =>
                    GanTask.DrawNoiseSeed(request.Seed, request.IsShown, draw.Condition, draw.Number)
                )
            )
        );
        var values = ComputeDevice.Read<float>(images.contiguous());
        var shape = images.Shape[1..];
        return [.. values.Chunk(values.Length / draws.Length).Select(image => new RowTensor(name, shape, image))];
    }
}
