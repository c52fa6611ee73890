using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>A data set that trials can select by its name. This record has only what the rules need; the built-in tasks read the images.</summary>
/// <param name="Images">Number of training images. For a data set with two domains, the number per domain. Null for the user's own images.</param>
/// <param name="Tasks">Tasks that can train on the data set.</param>
public sealed record KnownDataset(string Name, int? Images, params string[] Tasks)
{
    /// <summary>Environment variable with the folder of data sets.</summary>
    public const string RootVariable = "DIVCO_DATA";

    public const string ImageFolder = "image-folder";

    /// <summary>The rows come from the step's Python: from its loop, or from the Dataset that <c>divco.run</c> got.</summary>
    public const string Python = "python";

    public static readonly IReadOnlyList<KnownDataset> All =
    [
        new("fashion-mnist", 60_000, TaskKinds.ClassConditional) { Form = _greyClothes },
        new("modes", 8192, TaskKinds.ClassConditional) { HasModes = true },
        new("cifar-10", 50_000, TaskKinds.ClassConditional)
        {
            IsMirrored = true,
            Form = new(32, "its images are 32x32", 3, "its images are in colour"),
        },
        new("edges-to-fashion", 24_000, TaskKinds.Paired) { IsMirrored = true, Form = _greyClothes },
        new("fills", 4000, TaskKinds.Paired)
        {
            HasModes = true,
            Form = new(32, "its images are 32x32", 1, "its images are grey"),
        },
        new("sneakers-to-boots", 6000, TaskKinds.Unpaired) { IsMirrored = true, Form = _greyClothes },
        new(ImageFolder, null, TaskKinds.ClassConditional, TaskKinds.Paired, TaskKinds.Unpaired) { IsMirrored = true },
        new(Python, null, TaskKinds.Tensors),
    ];

    private static DatasetForm _greyClothes => new(32, "its 28x28 images are padded to 32", 1, "its images are grey");

    /// <summary>
    /// True if training images may be mirrored. False for <c>modes</c>, where a mirrored image would belong to another mode,
    /// and for Fashion-MNIST, where all shoes point the same way.
    /// </summary>
    public bool IsMirrored { get; init; }

    /// <summary>True if all possible images of a condition are known, so that the modes that a generator reaches can be counted.</summary>
    public bool HasModes { get; init; }

    /// <summary>
    /// The image size and the number of channels that the data set requires. Null if it works with any size and number of channels.
    /// </summary>
    public DatasetForm? Form { get; init; }

    public static IReadOnlyList<string> Names(Func<KnownDataset, bool> which) =>
        [.. All.Where(which).Select(set => set.Name)];

    /// <summary>Returns the data set of a complete trial. Null if its name is unknown.</summary>
    internal static KnownDataset? Of(TrialSpec trial) => All.FirstOrDefault(set => set.Name == trial.Dataset.Name);

    /// <summary>Returns the default of <c>model.channels</c>: 3 if all data sets of the sweep can be in colour, otherwise 1.</summary>
    internal static object Channels(SweepSpec spec) =>
        AllMatch(spec, set => set.Name == ImageFolder || set.Form?.Channels == 3) ? 3 : 1;

    /// <summary>Returns the default of <c>dataset.flip</c>. Null for data sets that can't be mirrored.</summary>
    internal static object? Flip(SweepSpec spec) => AllMatch(spec, set => set.IsMirrored) ? false : null;

    /// <summary>
    /// Returns the default of <c>dataset.load_size</c>. Image-to-image tasks resize images to 9/8 of the model's size and then crop them,
    /// as published (286 and 256 pixels). Images with classes are resized to the model's size.
    /// </summary>
    internal static object? LoadSize(SweepSpec spec) =>
        AllMatch(spec, set => set.Name == ImageFolder)
        && new FieldValues(spec).Corners.Any(FieldConditions.Resized.Holds)
        && new FieldValues(spec).Corners.Select(trial => ImageSize.Of(trial.Model.ImageSize)).Distinct().ToList()
            is [{ Longer: > 0 and <= 1024 } size]
            ? Enlarge(size, eighths: HasClasses(spec) ? 0 : 1).ToValue()
            : null;

    private static ImageSize Enlarge(ImageSize size, int eighths) =>
        new(size.Height + (eighths * size.Height / 8), size.Width + (eighths * size.Width / 8));

    private static bool AllMatch(SweepSpec spec, Func<KnownDataset, bool> such) =>
        new FieldValues(spec).Texts("dataset.name").ToList() is { Count: > 0 } names
        && names.TrueForAll(name => All.Any(set => set.Name == name && such(set)));

    private static bool HasClasses(SweepSpec spec) =>
        new FieldValues(spec).Texts("task").Contains(TaskKinds.ClassConditional);
}
