using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Training.Rules;

/// <summary>A data set that trials can select by its name. This record has only what the rules need; DivCo.Training reads the images.</summary>
/// <param name="Images">Number of training images. For a data set with two domains, the number per domain. Null for the user's own images.</param>
/// <param name="Tasks">Tasks that can train on the data set.</param>
public sealed record KnownDataset(string Name, int? Images, params string[] Tasks)
{
    public const string ImageFolder = "image-folder";

    public static readonly IReadOnlyList<KnownDataset> All =
    [
        new("fashion-mnist", 60_000, Rules.Tasks.ClassConditional) { Classes = 10, Form = _greyClothes },
        new("modes", 8192, Rules.Tasks.ClassConditional) { Classes = 4, HasModes = true },
        new("cifar-10", 50_000, Rules.Tasks.ClassConditional)
        {
            Classes = 10,
            IsMirrored = true,
            Form = new(32, "its images are 32x32", 3, "its images are in colour"),
        },
        new("edges-to-fashion", 24_000, Rules.Tasks.Paired) { IsMirrored = true, Form = _greyClothes },
        new("fills", 4000, Rules.Tasks.Paired)
        {
            HasModes = true,
            Form = new(32, "its images are 32x32", 1, "its images are grey"),
        },
        new("sneakers-to-boots", 6000, Rules.Tasks.Unpaired) { IsMirrored = true, Form = _greyClothes },
        new(
            ImageFolder,
            null,
            Rules.Tasks.ClassConditional,
            Rules.Tasks.Paired,
            Rules.Tasks.Unpaired,
            Rules.Tasks.Tensors
        )
        {
            IsMirrored = true,
        },
    ];

    private static DatasetForm _greyClothes => new(32, "its 28x28 images are padded to 32", 1, "its images are grey");

    /// <summary>
    /// True if training images may be mirrored. False for <c>modes</c>, where a mirrored image would belong to another mode,
    /// and for Fashion-MNIST, where all shoes point the same way.
    /// </summary>
    public bool IsMirrored { get; init; }

    /// <summary>Number of classes. Null for pairs, domains and the user's own images.</summary>
    public int? Classes { get; init; }

    /// <summary>True if all possible images of a condition are known, so that the modes that a generator reaches can be counted.</summary>
    public bool HasModes { get; init; }

    /// <summary>
    /// The image size and the number of channels that the data set requires. Null if it works with any size and number of channels.
    /// </summary>
    public DatasetForm? Form { get; init; }

    internal static IReadOnlyList<string> Names(Func<KnownDataset, bool> which) =>
        [.. All.Where(which).Select(set => set.Name)];

    /// <summary>Returns the data set of a complete trial. Null if its name is unknown.</summary>
    internal static KnownDataset? Of(TrialSpec trial) => All.FirstOrDefault(set => set.Name == trial.Dataset.Name);

    /// <summary>Returns the default of <c>model.channels</c>: 3 if all data sets of the sweep can be in colour, otherwise 1.</summary>
    internal static object Channels(SweepSpec spec) =>
        AllMatch(spec, set => set.Name == ImageFolder || set.Form?.Channels == 3) ? 3 : 1;

    /// <summary>
    /// Returns the default of <c>dataset.flip</c>: true for image folders of image-to-image tasks, as in the published
    /// settings, and false if images have classes. Null for data sets that can't be mirrored.
    /// </summary>
    internal static object? Flip(SweepSpec spec) =>
        AllMatch(spec, set => set.IsMirrored)
            ? AllMatch(spec, set => set.Name == ImageFolder) && !HasClasses(spec)
            : null;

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
        new FieldValues(spec).Texts("task").Contains(Rules.Tasks.ClassConditional);
}

/// <summary>Size and channels of a data set's images, with the reasons that error messages give.</summary>
public sealed record DatasetForm(ImageSize Size, string WhySize, int Channels, string WhyChannels);

/// <summary>Checks that the fields of <c>dataset</c> match the data set, the model and the task, for all values that the search can draw.</summary>
internal static class DatasetRules
{
    private const string Name = "dataset.name";

    public static IEnumerable<Violation> Check(FieldValues space) =>
        new[]
        {
            CheckTask(space),
            CheckForm(space, "model.image_size", form => (form.Size.Setting, form.WhySize)),
            CheckForm(space, "model.channels", form => ($"{form.Channels}", form.WhyChannels)),
            CheckForm(space, "model.input_channels", form => ($"{form.Channels}", form.WhyChannels)),
            CheckModes(space),
CheckPath(space),
            CheckUse(space, "dataset.path", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.load_size", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.flip", set => set.IsMirrored),
            CheckUse(space, "dataset.crop", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.direction", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.subfolders", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.held_out", set => set.Name == KnownDataset.ImageFolder),
CheckUse(space, "dataset.range", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.input_range", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.label_map", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.input_label_map", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.labels", set => set.Name == KnownDataset.ImageFolder),
            CheckLoadSize(space),
            CheckBatchSize(space),
        }.OfType<Violation>();

    private static Violation? CheckTask(FieldValues space) =>
        (
            from trial in space.Corners
            let task = trial.Task
            let set = KnownDataset.Of(trial)
            where
                TrialFields.Get("task").Rule.Allows(Value.ForString(task))
                && set is not null
                && !set.Tasks.Contains(task)
            select new Violation(
                space.FieldOf(Name),
                $"{set.Name} does not fit task {task}, which trains on {Kind(task)}; "
                    + $"use one of {string.Join(", ", KnownDataset.Names(other => other.Tasks.Contains(task)))}"
            )
        ).FirstOrDefault();

    /// <summary>Describes the data that a task trains on.</summary>
    public static string Kind(string task) =>
        task switch
        {
            Tasks.Paired => "pairs of images",
            Tasks.Unpaired => "images of two domains",
            Tasks.Tensors => "a pack of named tensors",
            _ => "labelled images",
        };

    private static Violation? CheckForm(
        FieldValues space,
        string path,
        Func<DatasetForm, (string Only, string Why)> of
    ) =>
        (
            from trial in space.Corners
            let set = KnownDataset.Of(trial)
            where set?.Form is not null
            let need = of(set.Form!)
            let given = ParameterPath.Get(trial, path)
            where given is not null && TrialRules.FindError(path, TrialRules.AsValue(given)) is null
            let value = given is Value size ? ImageSize.Of(size).Setting : $"{given}"
            where value != need.Only
            select new Violation(space.FieldOf(path), $"{value} does not fit {set.Name}: {need.Why}; use {need.Only}")
        ).FirstOrDefault();

    /// <summary>Returns why the data set <c>modes</c> doesn't exist in this form. Null if it does.</summary>
    public static (string Field, string Error)? FindModesError(ImageSize size, int channels)
    {
        if (size.Height is < 32 or > 256 || size.Width != size.Height)
        {
            return ("model.image_size", $"{size.Setting} does not fit modes; use a square of 32 to 256");
        }

        return channels is 1 or 3 ? null : ("model.channels", $"{channels} does not fit modes; use 1 or 3");
    }

    private static Violation? CheckModes(FieldValues space) =>
        (
            from trial in space.Corners
            where trial.Dataset.Name == "modes" && !TrialRules.Check(new SweepSpec { Trial = trial }).Any()
            let error = FindModesError(ImageSize.Of(trial.Model.ImageSize), trial.Model.Channels)
            where error is not null
            select new Violation(space.FieldOf(error.Value.Field), error.Value.Error)
        ).FirstOrDefault();

    private static Violation? CheckPath(FieldValues space) =>
        space.Corners.Any(trial => trial.Dataset.Name == KnownDataset.ImageFolder) && !space.IsSet("dataset.path")
            ? new(
                "trial.dataset.path",
                $"is missing; dataset.name: {KnownDataset.ImageFolder} needs the folder with the images, absolute or below each server's DIVCO_DATA"
            )
            : null;

    private static Violation? CheckUse(FieldValues space, string path, Func<KnownDataset, bool> fits) =>
        space
            .Corners.Where(trial => ParameterPath.Get(trial, path) is not null)
            .Select(KnownDataset.Of)
            .FirstOrDefault(set => set is not null && !fits(set))
            is { } other
            ? new(
                space.FieldOf(path),
                $"can't be used with {other.Name}, only with {string.Join(", ", KnownDataset.Names(fits))}; remove it, or use another data set"
            )
            : null;

    private static Violation? CheckLoadSize(FieldValues space) =>
        (
            from trial in space.Corners
            let load = ImageSize.Of(trial.Dataset.LoadSize)
            let size = ImageSize.Of(trial.Model.ImageSize)
            where load != default && !load.Covers(size)
            select new Violation(
                space.FieldOf("dataset.load_size"),
                $"{load.Setting} is less than model.image_size {size.Setting}, to which the resized images are cropped; use at least {size.Setting}"
            )
        ).FirstOrDefault();

    /// <summary>
    /// Checks that the data set has enough images for a batch. Tasks paired and unpaired need twice as many, because a discriminator sees a second
    /// real image for each condition.
    /// </summary>
    private static Violation? CheckBatchSize(FieldValues space) =>
        (
            from trial in space.Corners
            let set = KnownDataset.Of(trial)
            where set is not null
            let most = trial.Task == Tasks.ClassConditional || trial.HasStep ? set.Images : set.Images / 2
            let batch = trial.BatchSize
            where batch > most && TrialFields.Get("batch_size").Rule.Allows(Value.ForNumber(batch))
            select new Violation(
                space.FieldOf("batch_size"),
                $"{batch} is too large for {set.Name}, which has {set.Images} images; use at most {most}"
            )
        ).FirstOrDefault();
}
