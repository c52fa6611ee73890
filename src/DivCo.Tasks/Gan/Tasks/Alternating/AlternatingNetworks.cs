using System.Diagnostics;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>A generator or a discriminator. It computes with the tensors that each call gets.</summary>
internal interface INetwork
{
    TensorLayout Parameters { get; }

    /// <summary>Layout of the state that the network keeps in addition to its parameters, such as running statistics.</summary>
    TensorLayout Statistics { get; }

    /// <summary>True if a row's result depends on the other rows of its call, as with batch norm.</summary>
    bool MixesRows => false;

    /// <summary>The approximate number of values that the graph of a call keeps for each row. Null if they weren't counted.</summary>
    long? GraphValues => null;

    /// <summary>Adds the network's parameters to the state of its task.</summary>
    FlatTensors AllocateParameters(GanTask task) => task.Allocate(Parameters);
}

/// <summary>A network that generates images from latents and conditions.</summary>
internal interface IGenerator : INetwork
{
    /// <param name="latents">[rows, latent dim].</param>
    /// <param name="conditions">One-hot labels [samples, classes], or images [samples, C, H, W].</param>
    /// <param name="order">Order of the latents. Null if there is one for each sample, or several such groups one after the other.</param>
    /// <returns>Images [rows, C, H, W] in [-1, 1].</returns>
    Tensor Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor latents,
        Tensor conditions,
        LatentRows? order = null
    );
}

/// <summary>A discriminator that gets each image with its condition.</summary>
internal interface IDiscriminator : INetwork
{
    /// <summary>Shape of <see cref="DiscriminatorOutput.Trunk"/> for one image, [C, H, W].</summary>
    long[] TrunkShape { get; }

    /// <summary>True if one call for two batches does the same as a call for each. Batch norm, noise and a state that each call changes prevent that.</summary>
    bool CanJoinBatches => false;

    /// <summary>Runs the discriminator on a batch of images.</summary>
    /// <param name="images">[rows, C, H, W].</param>
    /// <param name="conditions">One-hot labels [rows, classes], or images [rows, C, H, W].</param>
    DiscriminatorOutput Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor images,
        Tensor conditions
    );
}

/// <summary>A discriminator's output for a batch of images.</summary>
/// <param name="Trunk">The last feature maps before the logits, [rows, C, H, W], for all images.</param>
/// <param name="ForRows">
/// Judges selected images. Its argument gets a tensor with one row for each image of the batch, and returns the rows of the selected ones.
/// </param>
internal sealed record DiscriminatorOutput(Tensor Trunk, Func<Func<Tensor, Tensor>, Judgement> ForRows)
{
    /// <summary>All results of a user's module, in its own shapes. Null for a built-in network.</summary>
    public Tensor[]? Results { get; init; }
}

/// <summary>A discriminator's outputs for selected images.</summary>
/// <param name="Logits">[rows], or one map for each image.</param>
internal sealed record Judgement(Tensor Logits, Tensor Trunk);

/// <summary>The networks of an <see cref="AlternatingTask"/> and their tensors.</summary>
internal sealed class AlternatingNetworks
{
    public AlternatingNetworks(GanTask task)
    {
        var model = task.Config.Model;
        var classes = (int)task.Dataset.ConditionShape[0];
        Generator = model.Generator is null ? CreateGenerator(model, classes) : task.Own(new ModuleGenerator(task));
        Discriminator = model.Discriminator is null
            ? CreateDiscriminator(model, classes)
            : task.Own(new ModuleDiscriminator(task));
        Heads = new FeatureHeads(model, Discriminator.TrunkShape, task.Config.EncoderHead);
        GeneratorParameters = Generator.AllocateParameters(task);
        GeneratorStatistics = task.AllocateIfAny(Generator.Statistics);
        DiscriminatorParameters = Discriminator.AllocateParameters(task);
        DiscriminatorStatistics = task.AllocateIfAny(Discriminator.Statistics);
        FrozenHead = task.AllocateIfAny(Heads.Frozen);
        LatentHead = task.AllocateIfAny(task.Terms.EstimatesLatents ? Heads.LatentHeadParameters : null);
        Losses = model.Losses is null ? null : task.Own(new ModuleLosses(task));
        TakeWholeBatches = Losses is not null || (MixesRows && task.Config.Scheme == StepScheme.WholeBatches);
    }

    public IGenerator Generator { get; }

    public IDiscriminator Discriminator { get; }

    public FeatureHeads Heads { get; }

    public FlatTensors GeneratorParameters { get; }

    public FlatTensors? GeneratorStatistics { get; }

    public FlatTensors DiscriminatorParameters { get; }

    public FlatTensors? DiscriminatorStatistics { get; }

    /// <summary>Weights of the random projection of the compared features. They are never trained. Null if features aren't projected.</summary>
    public FlatTensors? FrozenHead { get; }

    /// <summary>Weights of the layer that estimates latents from the discriminator's last feature maps. Null if no loss term needs it.</summary>
    public FlatTensors? LatentHead { get; }

    /// <summary>True if one of the networks <see cref="INetwork.MixesRows"/>.</summary>
    public bool MixesRows => Generator.MixesRows || Discriminator.MixesRows;

    /// <summary>The user's own loss terms. Null if the trial has none.</summary>
    public ModuleLosses? Losses { get; }

    /// <summary>True if each batch gets its own calls. If nothing mixes rows, one call for all batches does the same in less time.</summary>
    public bool TakeWholeBatches { get; }

    /// <summary>The modules that are the user's own.</summary>
    public IEnumerable<ModuleNetwork> Modules =>
        new INetwork?[] { Generator, Discriminator, Losses }.OfType<ModuleNetwork>();

    /// <summary>Returns the features that the contrastive term compares, before their normalisation.</summary>
    public Tensor ComputeFeatures(Tensor trunk) =>
        Heads.Features(FrozenHead?.Constants ?? new Dictionary<string, Tensor>(), trunk);

    /// <summary>Returns the tensors that the calls of a network use as its parameters.</summary>
    public Tensor[] ListLeaves(FlatTensors parameters) =>
        Modules.FirstOrDefault(module => module.Parameters == parameters.Layout)?.Leaves
        ?? [.. parameters.Leaves.Values];

    /// <summary>Creates the built-in generator. Networks for pairs ignore the number of classes.</summary>
    public static IGenerator CreateGenerator(ModelConfig model, int classes) =>
        model.Architecture switch
        {
            NetworkArchitecture.Dcgan or NetworkArchitecture.Projection => new DcganGenerator(model, classes),
            NetworkArchitecture.ModulatedUNet => new ModulatedUNet(model),
            NetworkArchitecture.BicycleGan or NetworkArchitecture.Pix2Pix => throw new UnreachableException(
                $"{model.Architecture} has no generator"
            ),
        };

    /// <summary>Creates the built-in discriminator. Networks for pairs ignore the number of classes.</summary>
    public static IDiscriminator CreateDiscriminator(ModelConfig model, int classes) =>
        model.Architecture switch
        {
            NetworkArchitecture.Dcgan or NetworkArchitecture.Projection => new DcganDiscriminator(model, classes),
            NetworkArchitecture.ModulatedUNet => new TargetDiscriminator(model),
            NetworkArchitecture.BicycleGan or NetworkArchitecture.Pix2Pix => throw new UnreachableException(
                $"{model.Architecture} has no discriminator"
            ),
        };
}
