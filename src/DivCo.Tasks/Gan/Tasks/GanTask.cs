using DivCo.Collectives.Shards;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.RandomNumbers;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Sampling;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Base class of the tasks that run DivCo's step. They generate images for given conditions, such as class labels. A task defines its networks and
/// the updates of a step. This class owns their tensors, divides a batch into shards, and draws the shards' latents and other random numbers.
/// </summary>
internal abstract class GanTask : IDisposable
{
    private readonly List<FlatTensors> _state = [];
    private readonly Dictionary<FlatTensors, string> _networks = [];
    private readonly List<IDisposable> _owned = [];
    private readonly Dictionary<(int? Shard, object Name), IDisposable> _cached = [];
    private volatile IReadOnlyList<int>? _sources;

    /// <param name="device">Device that holds all tensors of the task.</param>
    /// <param name="type">The type of all tensors. Null for float32. Use float64 only to check arithmetic: updates need float32.</param>
    protected GanTask(TrainingConfig config, Dataset dataset, ComputeDevice device, ScalarType? type = null)
    {
        Config = config;
        Dataset = dataset;
        Device = device;
        Type = type ?? float32;
        Grid = new ShardGrid(config.DataShards, config.NegativeShards);
        Inputs = Own(new InputFeed(device));
        Terms = new DiversityTerms(config);
        Adversarial = new AdversarialLoss(config.Adversarial);
        Latents = new ShardLatents(config, Grid, Terms.Contrast is not null, Terms.SecondCode);
    }

    public TrainingConfig Config { get; }

    public Dataset Dataset { get; }

    public ComputeDevice Device { get; }

    public ScalarType Type { get; }

    public ShardGrid Grid { get; }

    /// <summary>Images, labels and noise for the shards of a step.</summary>
    public InputFeed Inputs { get; }

    /// <summary>The updates of a step, in the order in which they run.</summary>
    public IReadOnlyList<GanUpdate> Updates { get; protected init; } = [];

    /// <summary>All tensors that the task's results depend on: trained parameters, running statistics, and weights that are never trained.</summary>
    public IReadOnlyList<FlatTensors> State => _state;

    /// <summary>The tensors of <see cref="State"/> that are needed to generate images. Training can keep a running average of them.</summary>
    public IReadOnlyList<FlatTensors> Generating { get; protected init; } = [];

    public DiversityTerms Terms { get; }

    public AdversarialLoss Adversarial { get; }

    public ShardLatents Latents { get; protected init; }

    /// <summary>Number of conditions for which <see cref="Generate"/> can generate images.</summary>
    public int Conditions => Dataset.Conditions;

    /// <summary>
    /// The conditions shown in a sample picture, one for each row. If there are more than ten conditions, ten are selected at equal distances. Two
    /// domains get half of the rows each, regardless of their sizes.
    /// </summary>
    public IReadOnlyList<int> PictureConditions =>
        Dataset switch
        {
            ImageDomains domains =>
            [
                .. EvenlySpread(domains.CountA, FixedSamples.LargestPicture / 2),
                .. EvenlySpread(domains.CountB, FixedSamples.LargestPicture / 2)
                    .Select(image => domains.CountA + image),
            ],
            _ => [.. EvenlySpread(Conditions, FixedSamples.LargestPicture)],
        };

    public int LatentDim => Config.Model.LatentDim;

    /// <summary>True if each drawn image needs its own call, because the generator draws noise, or uses the statistics of its call.</summary>
    public virtual bool DrawsAlone => false;

    /// <inheritdoc cref="CheckpointManifest.StateDict"/>
    public virtual IReadOnlyList<StateDictEntry>? StateDict => null;

    /// <summary>Gives all tensors of <see cref="State"/> their initial values.</summary>
    public virtual void DrawWeights(ulong seed) => InitialWeights.Draw(State, seed);

    /// <summary>Adds tensors to <see cref="State"/>, with all elements zero. Only for the constructors of a task and its networks.</summary>
    public FlatTensors Allocate(TensorLayout layout)
    {
        _state.Add(Own(new FlatTensors(layout, Device, Type)));
        return _state[^1];
    }

    /// <inheritdoc cref="Allocate"/>
    /// <returns>Null if there is no layout, or if it's empty.</returns>
    public FlatTensors? AllocateIfAny(TensorLayout? layout) => layout is { Length: > 0 } ? Allocate(layout) : null;

    /// <summary>Returns the network that trained tensors belong to, by its name below <c>optimizers</c>.</summary>
    public string GetNetwork(FlatTensors tensors) => _networks.GetValueOrDefault(tensors, TrainedNetworks.Generator);

    /// <summary>Returns an object, and disposes it with the task.</summary>
    public T Own<T>(T owned)
        where T : IDisposable
    {
        _owned.Add(owned);
        return owned;
    }

    /// <summary>
    /// Starts a step: the other methods now use the images and latents of this step. Discards everything cached in the previous step.
    /// </summary>
    public void Begin(int step)
    {
        Discard(_ => true);
        Inputs.Begin(step);
    }

    /// <summary>Lets all steps read the rows of given steps from now on. That is for experiments, on a task that doesn't train.</summary>
    /// <param name="sources">For each position in the whole batch, the number of steps before the one whose rows it gets.</param>
    public void ReplaceRows(IReadOnlyList<int> sources)
    {
        Discard(_ => true);
        Inputs.Clear();
        _sources = sources;
    }

    /// <summary>Returns the step whose rows a step reads at a position. It's the step itself, except after <see cref="ReplaceRows"/>.</summary>
    /// <param name="position">If a step reads two rows for each condition, the second ones follow the first ones.</param>
    public int FindSource(int step, int position) => _sources?[position % Config.BatchSize] ?? step;

    /// <summary>Returns all rows that a step reads for one position in the whole batch, as for <see cref="Dataset.NameRow"/>.</summary>
    public virtual IEnumerable<(int Stream, int Index)> ListRows(int step, int position) => [];

    /// <summary>
    /// Returns a function that does part of a later update's work for a shard in advance, and caches the result. The function can run while the ranks
    /// still exchange the gradients of the current update, because the result doesn't depend on the current update. Null if there is nothing to do in
    /// advance.
    /// </summary>
    public virtual Action? Preparation(int shard) => null;

    /// <summary>Returns a value that several updates of a step share. The first call in a step creates it.</summary>
    /// <param name="shard">The shard whose <see cref="Release"/> discards the value. Null to keep it until the next step.</param>
    public T Cache<T>(int? shard, object name, Func<T> create)
        where T : IDisposable
    {
        if (!_cached.TryGetValue((shard, name), out var value))
        {
            value = _cached[(shard, name)] = create();
        }

        return (T)value;
    }

    /// <summary>Discards the values that are cached for a shard between updates. They are computed again on demand.</summary>
    public void Release(int shard) => Discard(owner => owner == shard);

    /// <summary>Fills [count, latent dim] with the latents of a condition, from number <paramref name="first"/> on. All checkpoints get the same.</summary>
    public void DrawFixedLatents(ulong seed, int condition, int first, Span<float> latents)
    {
        var stream = new PhiloxSequence(seed, StreamPurpose.EvaluationLatent);
        var dim = LatentDim;
        for (var i = 0; i * dim < latents.Length; i++)
        {
            NormalDistribution.Draw(stream, 0, condition, first + i, latents.Slice(i * dim, dim));
        }
    }

    /// <summary>Returns the seed of the noise in a drawn image. It has the same address as the image's latent.</summary>
    /// <param name="isShown">True for the images of <see cref="DrawFixedLatents"/>, and false for those of metrics.</param>
    public static ulong DrawNoiseSeed(ulong seed, bool isShown, int condition, int number) =>
        new PhiloxSequence(seed, StreamPurpose.DrawnNoise).Bits(
            isShown ? 0u : 1u,
            (uint)condition,
            index: 0,
            (uint)number
        );

    public void Dispose()
    {
        Discard(_ => true);
        _owned.ForEach(owned => owned.Dispose());
    }

    /// <summary>Returns the order of a shard's latents in this step.</summary>
    public LatentRows RowsOf(int shard) => Inputs.Decide(step => Latents.RowsAt(step, shard));

    /// <summary>Returns the latents of a shard in this step, [rows, latent dim].</summary>
    public Tensor DrawLatents(ShardLatents latents, int shard) =>
        DrawInput((latents, shard), step => latents.Draw(latents.RowsAt(step, shard), step, shard).Tensor);

    /// <summary>Returns standard normal noise for each sample of a slice in this step, [samples, .. shape].</summary>
    /// <param name="index">Distinguishes the draws of one purpose within a step.</param>
    public Tensor DrawNoise(StreamPurpose purpose, int slice, int index, params long[] shape) =>
        DrawInput((purpose, slice, index), step =>
        {
            var noise = new HostTensor<float>([Latents.Samples, .. shape]);
            var samples = Latents.Samples;
            var stream = new PhiloxSequence(Config.Seed, purpose);
            var length = noise.Values.Length / samples;
            for (var i = 0; i < samples; i++)
            {
                var values = noise.Values.Slice(i * length, length);
                NormalDistribution.Draw(stream, step, (slice * samples) + i, index, values);
            }

            return noise.Tensor;
        });

    /// <summary>Returns the number of a step's batch, counted from the start of the trial.</summary>
    public int Time(int step, int batch) => checked((step * Config.DiscriminatorUpdates) + batch);

    /// <summary>Returns the changes that discriminators see in a shard's real or generated images in this step.</summary>
    /// <param name="batch">Number of the batch within the step.</param>
    public ShardAugmentation DrawAugmentation(int shard, bool real, int batch = 0)
    {
        return new(Config.Augment ? Inputs.GetOrCreate((real, shard, batch), Draw) : null);

        Tensor[] Draw(int step) =>
            new DiscriminatorAugmentation(Config.Seed).Draw(
                real,
                Time(step, batch),
                Latents.FirstOf(shard),
                Latents.Samples,
                Dataset.ImageSize
            );
    }

    /// <summary>Returns a single input of this step, in the type of the task.</summary>
    /// <inheritdoc cref="InputFeed.GetOrCreate" path="/param"/>
    public Tensor DrawInput(object name, Func<int, Tensor> fill) =>
        Inputs.GetOrCreate(name, step => [fill(step)])[0].to(Type);

    /// <summary>Returns a condition as an image, [input channels, H, W] in [-1, 1]. Null if conditions aren't images.</summary>
    public Tensor? ConditionImage(int condition) => Dataset is LabelledImages ? null : UploadCondition(condition);

    /// <summary>
    /// Generates an image of one condition for each latent. Uses evaluation mode (with running statistics), and creates no autograd graph. Large
    /// images take several calls. If latents have no elements, all images are equal, so only one is generated.
    /// </summary>
    /// <param name="state">
    /// <see cref="State"/>, or a copy of it with the same layouts. The method reads no other tensors, so a copy can be evaluated while training
    /// continues.
    /// </param>
    /// <param name="latents">[latents, latent dim], in host memory.</param>
    /// <param name="input">An image that replaces the condition's own, [1, input channels, H, W]. See <see cref="TaskCatalog.FindInputSides"/> for its size.</param>
    /// <param name="noise">A result of <see cref="DrawNoiseSeed"/> for each latent. Only a task that <see cref="DrawsAlone"/> needs them.</param>
    /// <returns>[latents, C, H, W] in [-1, 1].</returns>
    public Tensor Generate(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor? input = null,
        ulong[]? noise = null
    )
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var given = input ?? UploadCondition(condition).unsqueeze(0);
        var rows = latents.Shape[0];
        if (DrawsAlone)
        {
            return DrawEach(state, latents, LatentRows.Repeat(given, rows), noise!).MoveToOuterDisposeScope();
        }

        var perCall = Config.Model.CountRowsPerCall((int)latents.Shape[0]);
        if (latents.Shape[1] == 0)
        {
            return LatentRows.Repeat(Call(latents.narrow(0, 0, 1)), rows).MoveToOuterDisposeScope();
        }

        var images = perCall == rows ? Call(latents) : cat(Array.ConvertAll(latents.split(perCall), Call), 0);
        return images.MoveToOuterDisposeScope();

        Tensor Call(Tensor part) => CallInScope(state, condition, part, given);
    }

    /// <summary>Generates one image for each of several conditions, as <see cref="Generate"/> does. They needn't be those of the task's data set.</summary>
    /// <param name="inputs">[rows, .. shape of a condition].</param>
    /// <param name="latents">[rows, latent dim], in host memory.</param>
    /// <param name="isFromB">True if the inputs are images of domain B.</param>
    /// <param name="noise">A result of <see cref="DrawNoiseSeed"/> for each row.</param>
    /// <returns>[rows, C, H, W] in [-1, 1].</returns>
    public Tensor GenerateEach(
        IReadOnlyList<FlatTensors> state,
        Tensor inputs,
        Tensor latents,
        bool isFromB,
        ulong[] noise
    )
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        if (DrawsAlone)
        {
            return DrawEach(state, latents, inputs, noise).MoveToOuterDisposeScope();
        }

        var perCall = Config.Model.CountRowsPerCall((int)inputs.Shape[0]);
        var condition = isFromB ? Conditions - 1 : 0;
        var parts = latents
            .split(perCall)
            .Zip(inputs.split(perCall), (drawn, given) => CallInScope(state, condition, drawn, given));
        return cat(parts.ToList(), 0).MoveToOuterDisposeScope();
    }

    /// <summary>Returns the latent that gives a condition's images the look of an image. Null if the task has no encoder for that.</summary>
    /// <param name="image">[1, C, H, W], in the size of the training.</param>
    /// <returns>[1, latent dim].</returns>
    public virtual Tensor? EncodeStyle(int condition, Tensor image) => null;

    /// <summary>Names the network of trained tensors, and skips null. Tensors without a name belong to the generator.</summary>
    protected void NameNetwork(string name, params FlatTensors?[] parts)
    {
        foreach (var tensors in parts.OfType<FlatTensors>())
        {
            _networks.Add(tensors, name);
        }
    }

    /// <summary>Calls the generator once, in evaluation mode. The input has one row, or one for each latent.</summary>
    /// <inheritdoc cref="Generate" path="/param"/>
    protected abstract Tensor CallGenerator(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor input
    );

    /// <summary>Calls the generator of a task that <see cref="DrawsAlone"/> for one image.</summary>
    /// <param name="noise">The seed of its noise.</param>
    protected virtual Tensor DrawAlone(IReadOnlyList<FlatTensors> state, Tensor latent, Tensor input, ulong noise) =>
        throw new NotSupportedException();

    /// <summary>Returns the tensors of a layout, in <see cref="State"/> or a copy of it. Null if the layout is empty.</summary>
    protected static FlatTensors? Find(IReadOnlyList<FlatTensors> state, TensorLayout layout) =>
        state.SingleOrDefault(tensors => tensors.Layout == layout);

    /// <summary>Selects up to <paramref name="most"/> of <paramref name="count"/> conditions at equal distances, starting with the first.</summary>
    private static IEnumerable<int> EvenlySpread(int count, int most) =>
        Enumerable.Range(0, Math.Min(count, most)).Select(row => (int)((long)row * count / Math.Min(count, most)));

    /// <summary>Calls the generator, and frees all tensors of the call except its images.</summary>
    private Tensor CallInScope(IReadOnlyList<FlatTensors> state, int condition, Tensor latents, Tensor input)
    {
        using var scope = NewDisposeScope();
        return CallGenerator(state, condition, latents, input).MoveToOuterDisposeScope();
    }

    private Tensor DrawEach(IReadOnlyList<FlatTensors> state, Tensor latents, Tensor inputs, ulong[] noise) =>
        cat([
            .. noise.Select((seed, row) => DrawAlone(state, latents.narrow(0, row, 1), inputs.narrow(0, row, 1), seed)),
        ]);

    private void Discard(Func<int?, bool> isOfShard)
    {
        foreach (var (key, value) in _cached.Where(entry => isOfShard(entry.Key.Shard)).ToArray())
        {
            _cached.Remove(key);
            value.Dispose();
        }
    }

    private Tensor UploadCondition(int condition)
    {
        var values = new HostTensor<float>(Dataset.ConditionShape);
        Dataset.CopyCondition(condition, values.Values);
        return Device.Upload(values);
    }
}
