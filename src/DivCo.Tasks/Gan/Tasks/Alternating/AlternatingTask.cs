using DivCo.Engine.Checkpoints;
using DivCo.Engine.Inputs;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>
/// Updates one discriminator and one generator in turns. With classes and DCGAN, this is the first task of the DivCo paper (Liu et al., CVPR 2021).
/// With image pairs, the training is that of pix2pix (Isola et al., CVPR 2017).
/// </summary>
internal sealed class AlternatingTask : GanTask
{
    private readonly ConditionedImages _dataset;
    private readonly AlternatingNetworks _networks;
    private readonly ShardedSampler _sampler;
    private readonly AugmentationStream _augmentations;
    private readonly ShardLatents _judged;

    /// <inheritdoc/>
    public AlternatingTask(
        TrainingConfig config,
        ConditionedImages dataset,
        ComputeDevice device,
        ScalarType? type = null
    )
        : base(config, dataset, device, type)
    {
        _dataset = dataset;
        _sampler = new ShardedSampler(config.Seed, dataset.Count, config.BatchSize)
        {
            Classes = config.Dataset.Balance && dataset is LabelledImages labelled ? labelled.GroupByLabel() : null,
        };
        _networks = new AlternatingNetworks(this);
        _augmentations = new AugmentationStream(config.Seed);
        _judged = Latents.OnlyJudged();
        NameNetwork(TrainedNetworks.Discriminator, _networks.DiscriminatorParameters);
        Generating = [_networks.GeneratorParameters];
        KeptGraphs = KeptGraphs.For(config, _networks.Generator, _networks.Discriminator);
        var batches = Enumerable.Range(0, config.DiscriminatorUpdates);
        if (_networks.TakeWholeBatches)
        {
            Latents = new ShardLatents(config, Grid, Terms.Contrast is not null, Terms.SecondCode, inWholeSteps: true);
            Updates =
            [
                .. batches.Select(batch => new WholeDiscriminatorUpdate(this, batch, shard => BatchesOf(shard, batch))),
                new WholeGeneratorUpdate(this, BatchesOfLast),
            ];
            return;
        }

        Updates =
        [
            .. from batch in batches
            select new DiscriminatorUpdate(config, _networks, Adversarial, shard => TensorsOf(shard, batch)),
            new GeneratorUpdate(this, _networks, TensorsOfLast),
        ];
    }

    public AlternatingNetworks Networks => _networks;

    /// <summary>Only whole batches use it.</summary>
    public KeptGraphs KeptGraphs { get; init; }

    public override bool DrawsAlone => _networks.Generator is ModuleGenerator { DrawsAlone: true };

    public override IReadOnlyList<StateDictEntry>? StateDict =>
        _networks.Modules.Any() ? [.. _networks.Modules.SelectMany(module => module.StateDict)] : null;

    public override void DrawWeights(ulong seed)
    {
        base.DrawWeights(seed);
        foreach (var module in _networks.Modules)
        {
            module.DrawWeights(seed);
        }
    }

    /// <summary>
    /// Returns work that generates the shard's images. The work can run early, because the discriminator's update doesn't change the generator.
    /// </summary>
    public override Action? Preparation(int shard) =>
        _networks.TakeWholeBatches
            ? () => Array.ForEach(BatchesOfLast(shard).Kept, batch => BatchesOfLast(shard).Generate(batch))
            : () => TensorsOfLast(shard).Generate();

    public override IEnumerable<(int Stream, int Index)> ListRows(int step, int position) =>
        Enumerable
            .Range(0, Config.DiscriminatorUpdates)
            .Select(batch => (0, _sampler.Batch(Time(step, batch))[position]));

    protected override Tensor CallGenerator(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor input
    ) =>
        _networks.Generator.Forward(
            Find(state, _networks.Generator.Parameters)!.Constants,
            new CallBuffers(Find(state, _networks.Generator.Statistics), Result: null),
            Device.Upload(latents),
            input
        );

    protected override Tensor DrawAlone(IReadOnlyList<FlatTensors> state, Tensor latent, Tensor input, ulong noise) =>
        ((ModuleGenerator)_networks.Generator).Draw(
            Find(state, _networks.Generator.Parameters)!.Constants,
            Find(state, _networks.Generator.Statistics),
            noise,
            Device.Upload(latent),
            input
        );

    private ShardBatches BatchesOfLast(int shard) => BatchesOf(shard, Config.DiscriminatorUpdates - 1);

    private ShardBatches BatchesOf(int shard, int batch) =>
        Cache(shard, (nameof(ShardBatches), batch), () =>
            new ShardBatches(this, TensorsOf(shard, batch), shard, batch)
        );

    private ShardTensors TensorsOfLast(int shard) => TensorsOf(shard, Config.DiscriminatorUpdates - 1);

    private ShardTensors TensorsOf(int shard, int batch) => Cache(shard, batch, () =>
        {
            using var scope = NewDisposeScope();
            var inputs = Inputs.GetOrCreate((shard, batch), step => Fill(step, batch, shard));
            var rows = Inputs.Decide(step => LatentsOf(batch).RowsAt(step, shard));
            return new ShardTensors(this, _networks, shard, batch, rows, inputs);
        });

    /// <summary>
    /// Returns the source of a batch's latents. Only the last batch trains the generator, so the others need only the images that the discriminator
    /// judges, unless batch norm makes these depend on the rest of a joined call.
    /// </summary>
    private ShardLatents LatentsOf(int batch) =>
        batch == Config.DiscriminatorUpdates - 1 || _networks is { MixesRows: true, TakeWholeBatches: false }
            ? Latents
            : _judged;

    /// <summary>Creates the inputs of a shard for one batch.</summary>
    /// <returns>The inputs of <see cref="ShardTensors"/>, in host memory.</returns>
    private Tensor[] Fill(int step, int batch, int shard)
    {
        var time = Time(step, batch);
        var samples = Latents.Samples;
        var first = Latents.FirstOf(shard);
        var latents = LatentsOf(batch).Draw(LatentsOf(batch).RowsAt(step, shard), time, shard);
        var conditions = new HostTensor<float>([samples, .. _dataset.ConditionShape]);
        var images = new HostTensor<float>([samples, .. _dataset.ImageSize.Shape(_dataset.Channels)]);
        var given = conditions.Values;
        var reals = images.Values;
        var indices = _sampler.Batch(time).Slice(first, samples);
        var length = given.Length / samples;
        for (var i = 0; i < samples; i++)
        {
            var source = Time(FindSource(step, first + i), batch);
            _dataset.CopySample(
                source == time ? indices[i] : _sampler.Batch(source)[first + i],
                _augmentations.Draw(source, first + i),
                given.Slice(i * length, length),
                reals.Slice(i * _dataset.ImageLength, _dataset.ImageLength)
            );
        }

        return [latents.Tensor, conditions.Tensor, images.Tensor];
    }
}
