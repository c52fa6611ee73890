using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>The images that a trial trains on, and their preparation.</summary>
public sealed record DatasetConfig
{
    [Setting(
        "dataset.name",
        "Data set of a built-in task; image-folder means your own images. Your own loop has its own data.",
        RuleFrom = nameof(NameRule),
        DefaultFrom = nameof(NameDefault),
        OtherNames = ["data", "dataset", "dataset_name"]
    )]
    public required string Name { get; init; }

    [Setting(
        "dataset.path",
        "Folder of the images for image-folder: absolute, relative to the sweep file, or relative to DIVCO_DATA. divco submit sends it, unless the path is relative to DIVCO_DATA.",
        OtherNames = ["data_dir", "dataroot", "data_path", "data_root"]
    )]
    public string? Path { get; init; }

    /// <summary>No setting: whoever opens the images of a stored sweep or checkpoint puts its version here.</summary>
    public ImageReader Reader { get; init; } = ImageReader.Latest;

    [Setting(
        "dataset.load_size",
        "Size that images of an image-folder are resized to before model.image_size is cropped from them.",
        Max = 2048,
        DefaultFrom = nameof(LoadSizeDefault),
        When = nameof(FieldConditions.Resized)
    )]
    public ImageSize? LoadSize { get; init; }

    [Setting(
        DatasetFields.Flip,
        "Mirror training images at random, each with probability 1/2.",
        DefaultFrom = nameof(FlipDefault)
    )]
    public required bool Flip { get; init; }

    /// <summary>
    /// True if images of a folder are cropped to the model's proportions before they are resized. Null to crop only if image sizes differ.
    /// </summary>
    public bool? Crop { get; init; }

    /// <summary>True if images keep their scale, and each step takes a random patch of the model's size.</summary>
    public bool HasPatches { get; init; }

    /// <summary>Format of the images that the model generates. Null unless they are label maps.</summary>
    public PixelFormat? Format { get; init; }

    /// <summary>Like <see cref="Format"/>, for the inputs of pairs.</summary>
    public PixelFormat? InputFormat { get; init; }

    [Setting(
        ImagePatterns.ImagesField,
        "Pattern for the images of classes below dataset.path, in which {class} marks the class; or for files that each hold a pair. {train|val} names the training and the validation set.",
        RuleFrom = nameof(PatternRule),
        DefaultText = "the usual folders, such as train/CLASS",
        OtherNames = ["recursive", "pattern", "glob", "files"]
    )]
    public string? Images { get; init; }

    [Setting(
        ImagePatterns.InputField,
        "Pattern for the inputs of pairs below dataset.path, or for the images of domain A.",
        RuleFrom = nameof(PatternRule),
        DefaultText = "the usual folders, such as trainA"
    )]
    public string? Input { get; init; }

    [Setting(
        ImagePatterns.TargetField,
        "Pattern for the targets of pairs, or for the images of domain B. An input belongs to the target whose stars match the same text.",
        RuleFrom = nameof(PatternRule),
        DefaultText = "the usual folders, such as trainB"
    )]
    public string? Target { get; init; }

    [Setting(
        ImagePatterns.HalfField,
        "Says that each file holds a pair side by side, and which half is the input.",
        Values = [ImagePatterns.Left, ImagePatterns.Right],
        DefaultText = "none",
        OtherNames = ["direction", "which_direction", "side_by_side"]
    )]
    public string? InputHalf { get; init; }

    [Setting(
        SplitFields.Validation,
        "Share of the images that only the metrics see, for an image-folder without a folder of validation images. 0: train on all images.",
        Min = 0,
        Max = 0.5,
        WhenAbsent = 0.0,
        OtherNames = ["test_size", "val_split", "validation_split", "holdout"]
    )]
    public double Validation { get; init; }

    [Setting(
        SplitFields.HoldOut,
        "Keep validation images out of the training: leave out their copies, and set up to a tenth of the images aside if there are none. A new sweep of an image-folder gets true, unless dataset.validation is 0.",
        WhenAbsent = false
    )]
    public bool HoldsOut { get; init; }

    /// <summary>Null in the sweeps of releases that lacked the field. They have the first version.</summary>
    [Setting(
        SplitFields.Version,
        "Rules that divide an image-folder. 2: a folder test is only used if a pattern names it, and the share counts over all classes. 1: test is the validation set, and each class rounds its share down.",
        Min = SplitFields.FirstVersion,
        Max = SplitFields.LatestVersion,
        DefaultText = "2 in a new sweep"
    )]
    public int? SplitVersion { get; init; }

    [Setting(
        "dataset.balance",
        "Draw the images of rare classes as often as those of common ones.",
        WhenAbsent = false,
        When = nameof(FieldConditions.Classes),
        OtherNames = ["balanced", "class_balance", "oversample", "class_weights", "weighted_sampler"]
    )]
    public bool Balance { get; init; }

    public ImagePatterns Patterns => new(Images, Input, Target, InputHalf);

    internal static FieldRule PatternRule => ImagePatterns.Rule;

    internal static FieldRule NameRule =>
        new FieldRule.Names([.. KnownDataset.Names(set => set.Name != KnownDataset.Python)])
        {
            Note = KnownDataset.Python,
        };

    internal static FieldDefault NameDefault =>
        new("fashion-mnist; paired: edges-to-fashion; unpaired: sneakers-to-boots")
        {
            OfTrial = trial => TrainingWay.Of(trial).ChooseDefaultDataset(trial),
        };

    internal static FieldDefault LoadSizeDefault =>
        new("model.image_size; paired and unpaired: 9/8 of it") { OfSweep = KnownDataset.LoadSize };

    internal static FieldDefault FlipDefault => new("false") { OfSweep = KnownDataset.Flip };

    [Setting(
        "dataset.crop",
        "For image-folder. center: resize the largest middle part with the model's proportions; none: squeeze the whole image; random: take random patches at the original scale.",
        Values = ["center", "none", "random"],
        DefaultText = "center if images differ in size, else none"
    )]
    public static DatasetConfig Parse(TrialSpec trial)
    {
        var (images, inputs) = PixelFormat.Parse(trial);
        return TrialSettings.Read<DatasetConfig>(trial) with
        {
            Crop = trial.Dataset.HasCrop ? trial.Dataset.Crop == "center" : null,
            HasPatches = trial.Dataset.Crop == "random",
            Format = images,
            InputFormat = inputs,
        };
    }
}
