using DivCo.Collectives.Shards;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Tasks.Paired;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.ClassConditional;

/// <summary>
/// Generates images from a class label and a latent: DCGAN with a conditional discriminator, as in the first task of the DivCo paper (Liu et al.,
/// CVPR 2021). This class also trains networks exported from PyTorch, whose conditions can be images instead of classes. With image pairs, the
/// training is that of pix2pix (Isola et al., CVPR 2017).
/// </summary>
internal sealed class ClassConditionalTask : GanTask
{
    private readonly TrainingConfig _config;
    private readonly ConditionedImages _dataset;
    private readonly ClassConditionalNetworks _networks;
    private readonly ShardedSampler _sampler;
    private readonly DiversityTerms _terms;
    private readonly ShardLatents _latents;
    private readonly AugmentationStream _augmentations;
    private readonly DiscriminatorAugmentation? _discriminatorAugmentation;
    private readonly Dictionary<(int Shard, int Batch), ShardTensors> _shards = [];
    private int _step;

    /// <param name="type">The type of all tensors. Null for float32. Use float64 only to check arithmetic: updates need float32.</param>
    public ClassConditionalTask(
        TrainingConfig config,
        ConditionedImages dataset,
        ComputeDevice device,
        ScalarType? type = null
    )
        : base(device)
    {
        (_config, _dataset) = (config, dataset);
        Grid = new ShardGrid(config.DataShards, config.NegativeShards);
        _sampler = new ShardedSampler(config.Seed, dataset.Count, config.BatchSize)
        {
            Classes =
                config.Dataset.Balance && dataset is LabelledImages labelled
                    ?
                    [
                        .. Enumerable
                            .Range(0, labelled.Count)
                            .GroupBy(labelled.Label)
                            .Select(images => images.ToArray()),
                    ]
                    : null,
        };
        _terms = new DiversityTerms(config);
        _latents = new ShardLatents(config, Grid, _terms.Contrast is not null, _terms.SecondCode);
        _networks = new ClassConditionalNetworks(config, _terms, dataset, device, type ?? float32);
        _augmentations = new AugmentationStream(config.Seed);
        _discriminatorAugmentation = config.Augment ? new DiscriminatorAugmentation(config.Seed) : null;
        var adversarial = new AdversarialLoss(config.Adversarial);
        Updates =
        [
            .. Enumerable
                .Range(0, config.DiscriminatorUpdates)
                .Select(batch => new DiscriminatorUpdate(config, _networks, adversarial, shard =>
                    TensorsOf(shard, batch)
                )),
            new GeneratorUpdate(config, _networks, _terms, adversarial, _latents, () => _step, TensorsOfLast),
        ];
    }

    public override ShardGrid Grid { get; }

    public override IReadOnlyList<GanUpdate> Updates { get; }

    public override IReadOnlyList<FlatTensors> State => _networks.State;

    public override IReadOnlyList<FlatTensors> Generating => [_networks.GeneratorParameters];

    public override int Conditions => _dataset.Conditions;

    /// <summary>Of vectors of attributes, pictures show the most common ones.</summary>
    public override IReadOnlyList<int> PictureConditions =>
        HasAttributes ? [.. Enumerable.Range(0, Math.Min(Conditions, LargestPicture))] : base.PictureConditions;

    public override bool HasAttributes => _dataset is LabelledImages { Vectors: not null };

    public override int LatentDim => _config.Model.LatentDim;

    public override void Begin(int step)
    {
        ReleaseShards();
        Inputs.Begin(step);
        _step = step;
    }

    public override int KindOf(int step) => _latents.ContrastedAt(step);

    /// <summary>
    /// Returns work that generates the shard's images. The work can run early, because the discriminator's update doesn't change the generator.
    /// </summary>
    public override Action? Preparation(int shard) => () => TensorsOfLast(shard).Generate();

    public override void Release(int shard)
    {
        for (var batch = 0; batch < _config.DiscriminatorUpdates; batch++)
        {
            if (_shards.Remove((shard, batch), out var tensors))
            {
                tensors.Dispose();
            }
        }
    }

    public override Tensor? ConditionImage(int condition) =>
        _dataset is ImagePairs pairs ? PairedTask.ConditionImage(pairs, condition, Device) : null;

    public override Tensor Generate(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor? input = null
    )
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var one = new HostTensor<float>([1, .. _dataset.ConditionShape]);
        _dataset.CopyCondition(condition, one.Values);
        input ??= Device.Upload(one);
        var generator = _networks.Generator;
        var parameters = state.Single(tensors => tensors.Layout == generator.Parameters);
        var statistics = state.SingleOrDefault(tensors => tensors.Layout == generator.Statistics);
        return GenerateInCalls(_config.Model, latents, rows =>
                generator.Forward(
                    parameters.Constants,
                    new CallBuffers(statistics, Result: null, Latents: rows),
                    Device.Upload(rows),
                    LatentRows.Repeat(input, rows.shape[0])
                )
            )
            .MoveToOuterDisposeScope();
    }

    public override void Dispose()
    {
        ReleaseShards();
        Inputs.Dispose();
        _terms.Dispose();
        _networks.Dispose();
    }

    private ShardTensors TensorsOfLast(int shard) => TensorsOf(shard, _config.DiscriminatorUpdates - 1);

    private ShardTensors TensorsOf(int shard, int batch)
    {
        if (!_shards.TryGetValue((shard, batch), out var tensors))
        {
            using var scope = NewDisposeScope();
            tensors = new ShardTensors(
                _networks,
                Inputs.GetOrCreate((shard, batch), step => Fill(step, Time(step, batch), shard)),
                _latents.RowsAt(_step, shard),
                _discriminatorAugmentation is null
                    ? null
                    : (images, real, spread) =>
                        DiscriminatorAugmentation.Apply(
                            images,
                            Augmentation(_discriminatorAugmentation, real, shard, batch),
                            spread
                        ),
                (purpose, layers) => Masks(purpose, layers, shard, batch)
            );
            _shards.Add((shard, batch), tensors);
        }

        return tensors;
    }

    /// <summary>Returns the random augmentations of the discriminator's images, for the samples of a shard.</summary>
    private Tensor[] Augmentation(DiscriminatorAugmentation augmentation, bool real, int shard, int batch) =>
        Inputs.GetOrCreate((real, shard, batch), step =>
            augmentation.Draw(
                real,
                Time(step, batch),
                Grid.SliceOf(shard) * _latents.Samples,
                _latents.Samples,
                _dataset.ImageSize
            )
        );

    /// <summary>Draws the dropout masks for one call of a network by a shard.</summary>
    /// <param name="purpose">Identifies the call, and thus the images for which masks are needed.</param>
    /// <returns>One mask for each layer. Null if there are no layers.</returns>
    private Tensor[]? Masks(StreamPurpose purpose, IReadOnlyList<RandomLayer> layers, int shard, int batch)
    {
        if (layers.Count == 0)
        {
            return null;
        }

        var stream = new PhiloxStream(_config.Seed, purpose);
        return Inputs.GetOrCreate((purpose, shard, batch), step =>
        {
            var all = _latents.SamplesOf(_latents.RowsAt(step, shard), shard);
            IReadOnlyList<SampleRow> rows = purpose switch
            {
                StreamPurpose.FakeDropout when _config.ExtraCode =>
                [
                    .. all.Where(row => row.Number is SampleRow.Query or SampleRow.SecondCode),
                ],
                StreamPurpose.RealDropout or StreamPurpose.FakeDropout or StreamPurpose.MixedDropout =>
                [
                    .. all.Where(row => row.Number == SampleRow.Query),
                ],
                _ => all,
            };
            return [.. layers.Select((layer, number) => layer.Draw(stream, number, Time(step, batch), rows))];
        });
    }

    /// <summary>Returns the number of a batch, counted from the start of the trial.</summary>
    private int Time(int step, int batch) => checked((step * _config.DiscriminatorUpdates) + batch);

    /// <summary>Creates the inputs of a shard for one batch.</summary>
    /// <returns>The inputs of <see cref="ShardTensors"/>, in host memory.</returns>
    private Tensor[] Fill(int step, int time, int shard)
    {
        var (samples, first) = (_latents.Samples, Grid.SliceOf(shard) * _latents.Samples);
        var latents = _latents.Draw(_latents.RowsAt(step, shard), time, shard);
        var conditions = new HostTensor<float>([samples, .. _dataset.ConditionShape]);
        var images = new HostTensor<float>([samples, .. _dataset.ImageSize.Shape(_dataset.Channels)]);
        var given = conditions.Values;
        var reals = images.Values;
        var indices = _sampler.Batch(time).Slice(first, samples);
        var length = given.Length / samples;
        for (var i = 0; i < samples; i++)
        {
            _dataset.CopySample(
                indices[i],
                _augmentations.Draw(time, first + i),
                given.Slice(i * length, length),
                reals.Slice(i * _dataset.ImageLength, _dataset.ImageLength)
            );
        }

        if (_config.GradientPenalty == 0)
        {
            return [latents.Tensor, conditions.Tensor, images.Tensor];
        }

        var (shares, stream) = (
            new HostTensor<float>(samples, 1, 1, 1),
            new PhiloxStream(_config.Seed, StreamPurpose.Mixing)
        );
        for (var i = 0; i < samples; i++)
        {
            shares.Values[i] = (float)PhiloxStream.ToUniform(stream.Bits((uint)time, (uint)(first + i), 0, 0));
        }

        return [latents.Tensor, conditions.Tensor, images.Tensor, shares.Tensor];
    }

    private void ReleaseShards()
    {
        foreach (var tensors in _shards.Values)
        {
            tensors.Dispose();
        }

        _shards.Clear();
    }
}
