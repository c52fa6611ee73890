using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>Sizes and layers of a trial's networks.</summary>
public sealed record ModelConfig
{
    public const int MaxChannels = 256;

    [Setting(
        "model.image_size",
        "Size of the images that the networks train on. Built-in networks need at least 8 pixels; paired: 24; unpaired: 16, and multiples of 4.",
        Max = 1024,
        Default = 32,
        OtherNames = ["img_size", "resolution", "crop_size", "fine_size"]
    )]
    public required ImageSize ImageSize { get; init; }

    [Setting(
        "model.channels",
        "Channels of generated images: 1 for grey, 3 for colour, or any other number of bands or labels.",
        Min = 1,
        Max = MaxChannels,
        DefaultFrom = nameof(ChannelsDefault),
        OtherNames = ["output_nc", "out_channels"]
    )]
    public required int Channels { get; init; }

    [Setting(
        "model.input_channels",
        "Channels of the input image of a pair.",
        Min = 1,
        Max = MaxChannels,
        DefaultText = "model.channels",
        When = nameof(FieldConditions.PairInputs),
        OtherNames = ["input_nc", "in_channels"]
    )]
    public int InputChannels
    {
        get => field > 0 ? field : Channels;
        init;
    }

    [Setting(
        "model.architecture",
        "Built-in networks. Classes: the paper's dcgan, or projection. Pairs: the paper's bicycle_gan, pix2pix, or modulated_unet. The last of each learns fastest.",
        Values = ["dcgan", "projection", "bicycle_gan", "pix2pix", "modulated_unet"],
        DefaultFrom = nameof(ArchitectureDefault),
        When = nameof(FieldConditions.ChoiceOfNetworks)
    )]
    public NetworkArchitecture Architecture { get; init; }

    /// <summary>The class of the user's own generator. Null for the built-in one.</summary>
    [Setting(
        OwnNetworkFields.Generator,
        "Your own generator: a TorchSharp module in the folder of --networks. See docs/networks.md.",
        RuleFrom = nameof(ClassRule),
        DefaultText = "that of model.architecture",
        When = nameof(FieldConditions.ChoiceOfNetworks)
    )]
    public string? Generator { get; init; }

    /// <summary>The class of the user's own discriminator. Null for the built-in one.</summary>
    [Setting(
        OwnNetworkFields.Discriminator,
        "Your own discriminator: a TorchSharp module in the folder of --networks.",
        RuleFrom = nameof(ClassRule),
        DefaultText = "that of model.architecture",
        When = nameof(FieldConditions.ChoiceOfNetworks)
    )]
    public string? Discriminator { get; init; }

    /// <summary>The class with the user's own loss terms. Null if the trial has none.</summary>
    [Setting(
        OwnNetworkFields.Losses,
        "Your own loss terms: a TorchSharp module in the assembly of your networks, with a method for each term. See docs/networks.md.",
        RuleFrom = nameof(ClassRule),
        DefaultText = "none",
        When = nameof(FieldConditions.OwnNetwork)
    )]
    public string? Losses { get; init; }

    [Setting(
        "model.draw_mode",
        "Mode of your generator for pictures, metrics and divco generate. With train, divco doesn't call eval(), and draws each image in a call of its own, as pix2pix does.",
        WhenAbsent = "eval",
        When = nameof(FieldConditions.OwnGenerator)
    )]
    public DrawMode DrawMode { get; init; }

    /// <summary>Null without own networks, and before their sweep is submitted.</summary>
    [Setting(
        OwnNetworkFields.Assembly,
        "Name and hash of the assembly with your own networks. Only servers with this very build train the trial.",
        RuleFrom = nameof(AssemblyRule),
        DefaultText = "the one in the folder of --networks, when the sweep begins",
        When = nameof(FieldConditions.OwnNetwork)
    )]
    public string? Assembly { get; init; }

    [Setting(
        "model.width",
        "Channels of the first layers, which all other layers scale with.",
        Min = 1,
        Max = 1024,
        Default = 128,
        Paired = 64,
        Unpaired = 64,
        When = nameof(FieldConditions.BuiltInNetwork),
        OtherNames = ["ngf", "ndf", "base_channels", "hidden_size", "hidden_dim", "num_filters", "base_width"]
    )]
    public required int Width { get; init; }

    [Setting(
        "model.latent_dim",
        "Number of random inputs for each image; may be 0 for pix2pix.",
        Min = 0,
        Max = 4096,
        DefaultFrom = nameof(LatentDimDefault),
        OtherNames = ["latent_size", "z", "z_dim", "zdim", "dim_z", "d_z", "nz", "n_z", "noise_dim", "latent_channels"]
    )]
    public required int LatentDim { get; init; }

    [Setting(
        "model.feature_dim",
        "Number of features per image in the contrastive loss.",
        Min = 1,
        Max = 4096,
        Default = 128,
        When = nameof(FieldConditions.ContrastiveHead)
    )]
    public required int FeatureDim { get; init; }

    [Setting(
        "model.norm",
        "Normalisation between the layers of the networks.",
        Default = "batch",
        When = nameof(FieldConditions.BuiltInNetworkOfClasses),
        OtherNames = ["normalization", "norm_layer"]
    )]
    public required Norm Norm { get; init; }

    [Setting(
        "model.spectral_norm",
        "Divide the discriminator's weights by their largest singular value.",
        WhenAbsent = false,
        When = nameof(FieldConditions.BuiltInDiscriminatorOfClasses)
    )]
    public bool SpectralNorm { get; init; }

    /// <summary>
    /// Returns how many of <paramref name="rows"/> images a trained generator computes in one call. Above 256 x 256 pixels, a call has no more pixels
    /// than 16 images of that size, so that pictures and evaluations don't need much more memory than the training.
    /// </summary>
    public int CountRowsPerCall(int rows) =>
        ImageSize.Pixels <= 256 * 256 ? rows : Math.Clamp(16 * 256 * 256 / ImageSize.Pixels, 1, rows);

    internal static FieldDefault ArchitectureDefault =>
        new("dcgan; paired: bicycle_gan, or modulated_unet with your own networks")
        {
            OfTrial = trial => BuiltInGan.FindDefault(trial)?.Architecture,
        };

    internal static FieldRule ClassRule =>
        new FieldRule.Text(
            @"^[A-Za-z_][A-Za-z0-9_.]{0,199}$",
            "the name of a class, with or without its namespace, such as Garments.UNet"
        );

    internal static FieldRule AssemblyRule =>
        new FieldRule.Text("^[A-Za-z0-9_. -]{1,200}@sha256:[0-9a-f]{64}$", "left out: divco sets it");

    internal static FieldDefault ChannelsDefault =>
        new("3 for cifar-10 and image-folder, else 1") { OfSweep = KnownDataset.Channels };

    internal static FieldDefault LatentDimDefault =>
        new("100; paired and unpaired: 8; pix2pix with diversity_loss: none: 0")
        {
            OfTrial = trial =>
                trial switch
                {
                    { DiversityLoss: "none" } when FieldConditions.IsPix2Pix(trial) => 0,
                    _ => BuiltInGan.FindNearest(trial)?.Task.LatentDim ?? 100,
                },
        };
}
