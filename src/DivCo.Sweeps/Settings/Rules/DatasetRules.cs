using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>Checks that the fields of <c>dataset</c> match the data set, the model and the task, for all values that the search can draw.</summary>
public static class DatasetRules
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
            CheckUse(space, "dataset.validation", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, SplitFields.HoldOut, set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, SplitFields.Version, set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.label_map", set => set.Name == KnownDataset.ImageFolder),
            CheckUse(space, "dataset.input_label_map", set => set.Name == KnownDataset.ImageFolder),
            CheckLoadSize(space),
            CheckBatchSize(space),
        }
            .Concat(
                ImagePatterns.Fields.Select(path => CheckUse(space, path, set => set.Name == KnownDataset.ImageFolder))
            )
            .OfType<Violation>()
            .Concat(CheckPatterns(space));

    /// <summary>Leaves out trials with a value that the rule of its field refuses.</summary>
    private static IEnumerable<Violation> CheckPatterns(FieldValues space) =>
        (
            from trial in space.Corners
            where trial.Dataset.Name == KnownDataset.ImageFolder
            let patterns = ImagePatterns.Create(path => ParameterPath.Get(trial, path) as string)
            where patterns.List().All(one => TrialFields.Get(one.Field).Rule.Allows(Value.ForString(one.Value)))
            let changesChannels = trial.Model.HasInputChannels && trial.Model.InputChannels != trial.Model.Channels
            from error in patterns.FindErrors(trial.Task, changesChannels)
            select new Violation(space.FieldOf(error.Field), error.Error)
        ).DistinctBy(violation => violation.Field);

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
            TaskKinds.Paired => "pairs of images",
            TaskKinds.Unpaired => "images of two domains",
            TaskKinds.Tensors => "named tensors",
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

    /// <summary>Checks that the data set has enough images for a batch.</summary>
    private static Violation? CheckBatchSize(FieldValues space) =>
        (
            from trial in space.Corners
            let set = KnownDataset.Of(trial)
            where set is not null
            let most = set.Images / TrainingWay.Of(trial).CountImagesPerCondition(trial)
            let batch = trial.BatchSize
            where batch > most && TrialFields.Get("batch_size").Rule.Allows(Value.ForNumber(batch))
            select new Violation(
                space.FieldOf("batch_size"),
                $"{batch} is too large for {set.Name}, which has {set.Images} images; use at most {most}"
            )
        ).FirstOrDefault();
}
