using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.RandomNumbers;
using DivCo.Training.Sampling;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Gan;

/// <summary>The sampler of a built-in task. The rows may come from any split of the task's data. Several threads can use it.</summary>
public sealed class BuiltInSampler : Sampler
{
    private const int MostRows = 16;

    /// <summary>The memory for one whole row or tile. It's fixed, so that metrics don't depend on the machine.</summary>
    private const long TileBytes = 1L << 30;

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
        Probe = SampleProbe.ForBuiltIn(task.Dataset, task.LatentDim > 0, task.Config.Model.CountRowsPerCall(MostRows));
    }

    public override SampleProbe Probe { get; }

    /// <summary>Called on a background thread with each line that a metric or a network for features prints.</summary>
    public Action<string> Printed { get; init; } = _ => { };

    internal override FeatureSource Features => new DeviceFeatureSource(_task.Device) { Printed = Printed };

    internal override IEnumerable<SampleResult> Sample(IEnumerable<Draw> draws, SampleRequest request) =>
        draws.Chunk(Probe.Rows).SelectMany(batch => SampleBatch(batch, request));

    internal override SizeRule FindSizes(RowGrid grid, GridTensor input, DataRow example)
    {
        var pixels = TileBytes / ImageGenerator.EstimateBytesPerPixel(_task.Config);
        return SizeRule.ForBuiltIn(grid, input, Probe.Outputs, _task.InputSides, pixels);
    }

    private List<SampleResult> SampleBatch(Draw[] draws, SampleRequest request)
    {
        TorchRuntime.EnterThread();
        var rows = Array.ConvertAll(draws, draw => draw.Row.Read());
        var latents = Array.ConvertAll(draws, draw => DrawLatent(draw, request));
        var outputs = Probe.Outputs.Where(output => request.Names?.Contains(output.Name) ?? true);
        var columns = outputs.Select(output => Generate(output, rows, latents)).ToList();
        if (request.Names?.Contains(Latents) == true)
        {
            columns.Add(Array.ConvertAll(latents, latent => RowTensor.FromFloats(Latents, [latent.Length], latent)));
        }

        return [.. draws.Select((_, row) => new SampleResult(columns.ConvertAll(column => column[row])))];
    }

    private float[] DrawLatent(Draw draw, SampleRequest request)
    {
        var latent = new float[_task.LatentDim];
        if (request.Series == SampleRequest.Shown)
        {
            _task.DrawFixedLatents(request.Seed, draw.Condition, draw.Number, latent);
        }
        else
        {
            var stream = new PhiloxStream(request.Seed, StreamPurpose.EvaluationLatent);
            NormalDistribution.Draw(stream, time: 1, draw.Condition, draw.Number, latent);
        }

        return latent;
    }

    private RowTensor[] Generate(TensorField output, IReadOnlyList<RowTensor>[] rows, float[][] drawn)
    {
        using var scope = NewDisposeScope();
        var source = DataRow.FindOtherDomain(output.Name) ?? Probe.Inputs[0];
        var conditions = Array.ConvertAll(rows, row => row.First(tensor => tensor.Field.Name == source));
        var shape = conditions[0].Field.Shape is [_, _, _] image ? image : _task.Dataset.ConditionShape;
        var inputs = new HostTensor<float>([rows.Length, .. shape]);
        var latents = new HostTensor<float>(rows.Length, _task.LatentDim);
        Comparison.Join([.. conditions.Select(tensor => tensor.ToCondition(_task.Dataset))]).CopyTo(inputs.Values);
        Comparison.Join(drawn).CopyTo(latents.Values);
        var images = _task.Device.Evaluate(() =>
            _task.GenerateEach(
                _weights,
                _task.Device.Upload(inputs),
                latents.Tensor,
                isFromB: source == DataRow.DomainB
            )
        );
        var values = ComputeDevice.Read<float>(images.contiguous());
        var length = values.Length / rows.Length;
        return
        [
            .. rows.Select(
                (_, row) => RowTensor.FromFloats(output.Name, images.shape[1..], values.AsSpan(row * length, length))
            ),
        ];
    }
}
