using DivCo.Collectives.Shards;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks.ClassConditional;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Unpaired;

/// <summary>Trains two generators and two discriminators from PyTorch as CycleGAN (Zhu et al., ICCV 2017).</summary>
internal sealed class CycleTask : DomainTask
{
    private readonly ModelConfig _model;
    private readonly CycleUpdate _update;

    public CycleTask(TrainingConfig config, ImageDomains dataset, ComputeDevice device)
        : base(dataset, device)
    {
        (_model, Grid) = (config.Model, new ShardGrid(config.DataShards, config.NegativeShards));
        _update = new CycleUpdate(config, dataset, this);
        Updates = [_update];
    }

    public override ShardGrid Grid { get; }

    public override IReadOnlyList<GanUpdate> Updates { get; }

    public override IReadOnlyList<FlatTensors> State =>
        [.. _update.Trained, .. _update.RunningStatistics.Select(buffers => buffers.Tensors)];

    public override IReadOnlyList<FlatTensors> Generating =>
        [.. _update.Directions.Select(direction => direction.GeneratorParameters)];

    public override int LatentDim => _model.LatentDim;

    public override void Begin(int step) => Inputs.Begin(step);

    public override int KindOf(int step) => _update.Latents.ContrastedAt(step);

    public override void Release(int shard) { }

    public override Tensor Generate(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor? input = null
    )
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var generator = _update.Directions[(int)TargetOf(condition)].Generator;
        var parameters = state.Single(tensors => tensors.Layout == generator.Parameters).Constants;
        var buffers = state.SingleOrDefault(tensors => tensors.Layout == generator.Statistics);
        input ??= ConditionImage(condition).unsqueeze(0);
        return GenerateInCalls(_model, latents, rows =>
                generator.Forward(
                    parameters,
                    new(buffers, Result: null, Latents: rows),
                    Device.Upload(rows),
                    input.repeat(rows.shape[0], 1, 1, 1)
                )
            )
            .MoveToOuterDisposeScope();
    }

    public override void Dispose()
    {
        Inputs.Dispose();
        _update.Dispose();
    }
}

/// <summary>One direction of CycleGAN: the generator that translates to a domain, and the discriminator that judges images of that domain.</summary>
internal sealed class CycleDirection : IDisposable
{
    /// <exception cref="TrainingConfigException">A file doesn't fit the trial.</exception>
    public CycleDirection(Domain target, TrainingConfig config, bool needsFeatures, ComputeDevice device)
    {
        var (model, image) = (config.Model, config.Model.ImageSize.Shape(config.Model.Channels));
        var (prefix, generator, discriminator) =
            target == Domain.B
                ? ("", model.Generator, model.Discriminator)
                : ("reverse_", model.ReverseGenerator, model.ReverseDiscriminator);
        Target = target;
        Generator = new(generator!, model, image, device, $"{prefix}generator");
        Discriminator = new ExportedDiscriminator(
            discriminator!,
            model,
            [],
            device,
            isForR1: false,
            $"{prefix}discriminator"
        ).RequireFeatures(needsFeatures);
        var shapes = LossInputs.Describe(config, image, Discriminator.OutputShapes);
        Losses = [.. config.Losses.Select(loss => ExportedLoss.Open(loss, shapes, device))];
        (GeneratorParameters, GeneratorBuffers) = (new(Generator.Parameters, device), Allocate(Generator.Statistics));
        (DiscriminatorParameters, DiscriminatorBuffers) = (
            new(Discriminator.Parameters, device),
            Allocate(Discriminator.Statistics)
        );

        FlatTensors? Allocate(TensorLayout layout) => layout.Length == 0 ? null : new(layout, device);
    }

    public Domain Target { get; }

    public ExportedGenerator Generator { get; }

    public ExportedDiscriminator Discriminator { get; }

    public ExportedLoss[] Losses { get; }

    public FlatTensors GeneratorParameters { get; }

    public FlatTensors? GeneratorBuffers { get; }

    public FlatTensors DiscriminatorParameters { get; }

    public FlatTensors? DiscriminatorBuffers { get; }

    public void Dispose()
    {
        IDisposable?[] owned =
        [
            GeneratorParameters,
            GeneratorBuffers,
            DiscriminatorParameters,
            DiscriminatorBuffers,
            .. Losses,
        ];
        Array.ForEach(owned, one => one?.Dispose());
    }
}
