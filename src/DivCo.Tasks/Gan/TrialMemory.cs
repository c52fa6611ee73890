using DivCo.Api.V1;
using DivCo.Collectives.Shards;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Gan.Paired;
using DivCo.Tasks.Gan.Unpaired;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The memory that a worker of a trial needs at least. It's a lower bound, so a trial that exceeds a device's memory certainly doesn't fit.
/// Computing it needs neither libtorch nor the data set.
/// </summary>
/// <param name="StateBytes">The trained weights, their two moments, and the generator's running average. A checkpoint copies them to the host.</param>
/// <param name="StepBytes">The gradient of the largest network or the generator's activations for one shard, whichever is larger.</param>
public sealed record TrialMemory(long StateBytes, long StepBytes)
{
    /// <summary>The memory of a GPU. The host needs <see cref="StateBytes"/> too.</summary>
    public long GpuBytes => StateBytes + StepBytes;

    /// <summary>Returns the memory of CPU workers on one machine. Only one of them copies the state for a checkpoint.</summary>
    public long CpuBytes(int workers = 1) => (workers * StateBytes) + Math.Max(StateBytes, StepBytes);

    /// <exception cref="TrainingConfigException">A network has more weights than any device can train.</exception>
    public static TrialMemory Estimate(TrainingConfig config) => Estimate(config, CountWeights(config));

    /// <param name="weights">The number of weights of each trained network, the generator first.</param>
    internal static TrialMemory Estimate(TrainingConfig config, long[] weights)
    {
        var model = config.Model;
        var averaged = config.GetOptimizer(TrainedNetworks.Generator).EmaDecay > 0 ? weights[0] : 0;
        var contrasts = config.Terms.Any(term => term.Name == Objectives.Contrastive.Name && term.Weight > 0);

        // Whole batches may keep the graph of only one negative.
        contrasts &= config.Scheme == StepScheme.Joined || config.ContrastEvery == 1;
        var secondCode = config.ExtraCode ? SecondCode.Judged : SecondCode.None;
        var grid = new ShardGrid(config.DataShards, config.NegativeShards);
        var images = new ShardLatents(config, grid, contrasts, secondCode).RowsAt(0, 0).Count;

        // For each pixel, the generators keep more values than this for the backward pass.
        var hidden = config.Task == TaskKinds.ClassConditional ? model.Width / 2 : model.Width * 2;
        var values = (long)images * model.ImageSize.Pixels * (model.Channels + (model.Generator is null ? hidden : 0));
        var activations = values * (config.Precision is Precision.Bf16 ? 2 : sizeof(float));
        return new(
            ((3 * weights.Sum()) + averaged) * sizeof(float),
            Math.Max(weights.Max() * sizeof(float), activations)
        );
    }

    /// <summary>Returns the trial of a sweep that has the highest estimate.</summary>
    /// <exception cref="TrainingConfigException">A network has more weights than any device can train.</exception>
    public static (TrialSpec Trial, TrialMemory Memory) FindLargest(SweepSpec complete) =>
        new FieldValues(complete)
            .Corners.Select(trial => (Trial: trial, Memory: Estimate(TrainingConfig.Parse(trial))))
            .MaxBy(corner => corner.Memory.GpuBytes);

    /// <param name="gpuBytes">Memory of the GPU. Null if the trial trains on the CPU.</param>
    /// <param name="hostBytes">Memory of the machine.</param>
    /// <param name="workers">Number of the trial's workers on this machine.</param>
    /// <exception cref="TrainingConfigException">The trial doesn't fit.</exception>
    public void ThrowIfAbove(long? gpuBytes, long hostBytes, int workers = 1)
    {
        var (needed, available, owner) = gpuBytes switch
        {
            null => (CpuBytes(workers), hostBytes, "this machine"),
            { } gpu when GpuBytes > gpu => (GpuBytes, gpu, "the GPU"),
            _ => (StateBytes, hostBytes, "this machine"),
        };
        if (needed > available)
        {
            throw new TrainingConfigException(
                $"trial: needs at least {Format(needed)} of memory, but {owner} has {Format(available)}. "
                    + $"Each worker needs {Format(StateBytes)} for the weights and the optimizer, and at least {Format(StepBytes)} for a step; a checkpoint copies the former once. "
                    + "Use smaller networks (trial.model.width), smaller images (trial.model.image_size), or fewer images at a time (lower trial.batch_size, or raise trial.shards)."
            );
        }
    }

    public override string ToString() =>
        $"at least {Format(CpuBytes())} of memory on a CPU, or {Format(GpuBytes)} on a GPU and {Format(StateBytes)} on its host";

    private static string Format(long bytes) => FormattableString.Invariant($"{bytes / (double)(1 << 30):0.0#} GiB");

    /// <summary>Returns the number of weights of each trained network, the generator first. Assumes one class, and none for the user's own networks.</summary>
    private static long[] CountWeights(TrainingConfig config)
    {
        var model = config.Model;
        var layouts = BuiltInGan.Of(config).Scheme switch
        {
            GanScheme.Alternating =>
            [
                model.Generator is null ? AlternatingNetworks.CreateGenerator(model, 1).Parameters : new([]),
                model.Discriminator is null ? AlternatingNetworks.CreateDiscriminator(model, 1).Parameters : new([]),
            ],
            GanScheme.BicycleGan =>
            [
                new UNet(model).Parameters,
                Patches(),
                Patches(),
                new ResNetEncoder(model).Parameters,
            ],
            GanScheme.Pix2Pix => [new UNet(model).Parameters, Patches()],
            GanScheme.Drit => Unpaired(config.Unpaired!.EncodesAttributes),
        };
        return [.. layouts.Select(layout => layout.Parameters)];

        TensorLayout Patches() => new PatchDiscriminator(model, "", model.Channels).Parameters;

        TensorLayout[] Unpaired(bool encodes)
        {
            var content = new ContentEncoder(model);
            TensorLayout[] always =
            [
                new Generator(model).Parameters,
                content.Parameters,
                new DomainDiscriminators(model, encodes).Parameters,
            ];
            return encodes
                ?
                [
                    .. always,
                    new AttributeEncoder(model).Parameters,
                    new ContentDiscriminator(content.Channels, content.Size.Shorter).Parameters,
                ]
                : always;
        }
    }
}
