using DivCo.Engine.RandomNumbers;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>
/// The whole batches of one shard in one step. Each has one row for each sample of the slice, and gets its own calls of the networks. A batch has
/// the same number, noise and results in whichever shard it is, so <c>shards.negatives</c> doesn't change the loss.
/// </summary>
/// <param name="turn">Number of the discriminator's update within the step.</param>
internal sealed class ShardBatches(AlternatingTask task, ShardTensors tensors, int shard, int turn) : IDisposable
{
    // Never change these numbers, because trials with noise would get other weights.
    public const int Reals = 0,
        Queries = 1,
        SecondCodes = 2,
        Positives = 3,
        FirstNegative = 4;

    private readonly Dictionary<int, Tensor> _images = [];
    private readonly List<Action> _releases = [];

    public ShardTensors Tensors => tensors;

    /// <summary>The generated batches that the adversarial loss judges.</summary>
    public int[] Judged => Rows.Second == SecondCode.Judged ? [Queries, SecondCodes] : [Queries];

    /// <summary>The shard's positives and negatives in this step, in the order of the contrastive term.</summary>
    public int[] Compared =>
        Rows.Contrasted == 0
            ? []
            : [.. Rows.HoldsQueries ? [Positives] : (int[])[], .. Enumerable.Range(OwnNegative, Rows.Negatives)];

    /// <summary>The first of <see cref="Compared"/>, which keep their graphs until the backward pass. The others are computed twice.</summary>
    public int[] Kept => Compared[..task.KeptGraphs.Count(Compared.Length)];

    /// <summary>The changes to the generator's buffers in its call for the queries. Null before that call, and if it has no buffers.</summary>
    public FlatTensors? GeneratorChanges { get; private set; }

    private LatentRows Rows => tensors.Rows;

    private AlternatingNetworks Networks => task.Networks;

    private int OwnNegative => FirstNegative + (task.Grid.NegativeOf(shard) * Rows.Negatives);

    /// <summary>Returns the latents of a generated batch, [samples, latent dim].</summary>
    public Tensor LatentsOf(int batch)
    {
        var position = batch switch
        {
            Queries => 0,
            Positives => 1,
            SecondCodes => (Rows.Count / Rows.Samples) - 1,
            _ => batch - OwnNegative + (Rows.HoldsQueries ? 2 : 0),
        };
        return tensors.Latents.narrow(0, position * Rows.Samples, Rows.Samples);
    }

    /// <summary>Returns the images of a batch, with a graph to the generator's parameters. Only the first call computes them.</summary>
    public Tensor Generate(int batch)
    {
        if (!_images.TryGetValue(batch, out var images))
        {
            using var scope = NewDisposeScope();
            images = _images[batch] = GenerateAnew(batch).DetachFromDisposeScope();
        }

        return images;
    }

    /// <summary>Like <see cref="Generate"/>, but the caller's dispose scope owns the images and their graph.</summary>
    public Tensor GenerateAnew(int batch)
    {
        var call = NewCall(Networks.Generator, Networks.GeneratorStatistics, NetworkCall.Generate, batch);
        GeneratorChanges = batch == Queries ? call.Result : GeneratorChanges;
        var images = Networks.Generator.Forward(
            Networks.GeneratorParameters.Leaves,
            call,
            LatentsOf(batch),
            tensors.Conditions
        );

        // Our networks may return images with their channels last, which would break a view in the user's terms.
        return Networks.Losses is null ? images : images.contiguous();
    }

    /// <summary>Calls the discriminator with a batch, and computes its logits.</summary>
    /// <inheritdoc cref="Discriminate" path="/param"/>
    public JudgedBatch Judge(int batch, Tensor images, ShardAugmentation augmentation, NetworkCall purpose)
    {
        var (output, changes) = Discriminate(batch, images, augmentation, purpose);
        var logits = output.ForRows(rows => rows).Logits;
        return new(batch, images, logits, output.Trunk, output.Results ?? [logits, output.Trunk], changes);
    }

    /// <summary>Calls the discriminator with a batch.</summary>
    /// <param name="images">The images of the batch, before the augmentation.</param>
    /// <returns>Its output, and the changes to its buffers if an update applies them.</returns>
    public (DiscriminatorOutput Output, FlatTensors? Changes) Discriminate(
        int batch,
        Tensor images,
        ShardAugmentation augmentation,
        NetworkCall purpose
    )
    {
        var parameters = Networks.DiscriminatorParameters;
        var call = NewCall(Networks.Discriminator, Networks.DiscriminatorStatistics, purpose, batch);
        var output = Networks.Discriminator.Forward(
            purpose == NetworkCall.JudgeForGenerator ? parameters.Constants : parameters.Leaves,
            call,
            augmentation.Apply(images),
            augmentation.ApplyToConditions(tensors.Conditions)
        );
        return (output, call.Result);
    }

    /// <summary>Returns a seed that depends on the step, the slice and two numbers, but not on the worker or on the shard within the slice.</summary>
    public ulong DrawSeed(StreamPurpose purpose, int index, uint element)
    {
        var time = task.Inputs.Decide(step => task.Time(step, turn));
        var stream = new PhiloxSequence(task.Config.Seed, purpose);
        return stream.Bits((uint)time, (uint)task.Grid.SliceOf(shard), (uint)index, element);
    }

    /// <summary>Returns zeros for the changes to a network's buffers. They last as long as this object. Null if it has no buffers.</summary>
    public FlatTensors? NewChanges(INetwork? network)
    {
        if (network is not { Statistics.Length: > 0 })
        {
            return null;
        }

        var module = network as ModuleNetwork;
        var changes = module?.RentChanges() ?? new FlatTensors(network.Statistics, task.Device, task.Type);
        _releases.Add(module is null ? changes.Dispose : () => module.ReturnChanges(changes));
        return changes;
    }

    public void Dispose()
    {
        _releases.ForEach(release => release());
        foreach (var images in _images.Values)
        {
            images.Dispose();
        }
    }

    /// <remarks>Only the real images and the queries change buffers. But a built-in network needs a place for its changes to be in training mode.</remarks>
    private CallBuffers NewCall(INetwork network, FlatTensors? buffers, NetworkCall purpose, int batch)
    {
        var counts = batch is Reals or Queries && purpose != NetworkCall.JudgeForGenerator;
        return network is ModuleNetwork
            ? new(buffers, counts ? NewChanges(network) : null)
            {
                TrainingSeed = DrawSeed(StreamPurpose.WholeBatchNoise, batch, (uint)purpose),
            }
            : new(buffers, NewChanges(network));
    }
}

/// <summary>A whole batch, with the discriminator's results for it.</summary>
/// <param name="Number">One of the constants of <see cref="ShardBatches"/>.</param>
/// <param name="Images">The images before the augmentation.</param>
/// <param name="Results">All results, in the shapes that a user's discriminator has given them.</param>
/// <param name="Changes">The call's changes to the discriminator's buffers. Null if no update applies them.</param>
internal sealed record JudgedBatch(
    int Number,
    Tensor Images,
    Tensor Logits,
    Tensor Trunk,
    Tensor[] Results,
    FlatTensors? Changes
);
