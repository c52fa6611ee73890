using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>Checks that the networks of each trial's task take its images, and have what its objectives and its encoder need.</summary>
internal static class TaskRules
{
    private const string Size = "model.image_size";

    /// <summary>The most values of an image. The 50 images of an evaluation's batch must fit into one array.</summary>
    private const int MaxValues = 1 << 25;

    /// <summary>Checks that the settings fit the built-in networks.</summary>
    public static IEnumerable<Violation> Check(FieldValues space) =>
        space
            .Corners.SelectMany(Check)
            .Distinct()
            .Select(error => new Violation(space.FieldOf(error.Path), error.Text))
            .Concat(CheckSizes(space, FindMisfit).Take(1));

    /// <summary>Checks the number of values in an image, which is limited for any networks.</summary>
    public static IEnumerable<Violation> CheckImageValues(FieldValues space) => CheckSizes(space, FindExcess).Take(1);

    private static IEnumerable<Violation> CheckSizes(
        FieldValues space,
        Func<TrialSpec, ImageSize, string?> findError
    ) =>
        from trial in space.Corners
        where trial.Task != TaskKinds.Tensors
        from value in space.Integers(Size).Select(side => Value.ForNumber(side)).Append(trial.Model.ImageSize)
        where TrialRules.FindError(Size, value) is null
        let error = findError(trial, ImageSize.Of(value))
        where error is not null
        select new Violation(space.FieldOf(Size), error);

    private static string? FindExcess(TrialSpec trial, ImageSize size)
    {
        var channels = Math.Max(trial.Model.Channels, trial.Model.InputChannels);
        if ((long)channels * size.Pixels > MaxValues && !TrialRules.Check(new SweepSpec { Trial = trial }).Any())
        {
            return $"{size.Setting} is too large for {channels} channels; use at most {MaxValues / channels} pixels, or at most {MaxValues / size.Pixels} channels";
        }

        return null;
    }

    private static string? FindMisfit(TrialSpec trial, ImageSize size)
    {
        if (
            BuiltInGan.FindNearest(trial) is not { } gan
            || trial.Model is { HasGenerator: true, HasDiscriminator: true }
        )
        {
            return null;
        }

        var (least, multiple) = gan.Task.Sides;
        ImageSize[] nearest = [Round(Math.Floor), Round(Math.Ceiling)];
        var sides = multiple > 1 ? $", and multiples of {multiple}" : "";
        return nearest[0] == size
            ? null
            : $"{size.Setting} doesn't fit the built-in networks of task {trial.Task}, whose height and width must be at least {least}{sides}; "
                + $"use {string.Join(" or ", nearest.Distinct().Select(one => one.Setting))}";

        ImageSize Round(Func<double, double> round) => new(Side(size.Height, round), Side(size.Width, round));

        int Side(double side, Func<double, double> round) => Math.Max(least, multiple * (int)round(side / multiple));
    }

    /// <summary>Returns false if another rule reports the task or the architecture: a misspelled one, or tensors without a step.</summary>
    private static bool HasKnownNames(TrialSpec trial)
    {
        return trial.Task != TaskKinds.Tensors
            && IsKnown("task", trial.Task)
            && IsKnown("model.architecture", trial.Model.Architecture);

        static bool IsKnown(string path, string name) =>
            name == "" || TrialRules.FindError(path, Value.ForString(name)) is null;
    }

    private static IEnumerable<(string Path, string Text)> Check(TrialSpec trial)
    {
        var isPix2Pix = FieldConditions.IsPix2Pix(trial);
        var isCycle = trial.Reconstruction == "cycle";
        if (Objectives.All.FirstOrDefault(one => one.EstimatesLatents && one.IsIn(trial)) is { } objective)
        {
            var other = $"or another diversity_loss and no {objective.Weight}";
            if (isPix2Pix)
            {
                yield return (
                    "model.architecture",
                    $"pix2pix has no encoder to recover latents with; use bicycle_gan, {other}"
                );
            }

            if (isCycle)
            {
                yield return (
                    "reconstruction",
                    $"cycle encodes no attributes to recover latents from; use cross_cycle, {other}"
                );
            }
        }

        if (HasKnownNames(trial) && BuiltInGan.FindError(trial) is { } pairError)
        {
            yield return pairError;
        }

        var encoderError = (trial.Task, trial.Encoder) switch
        {
            (TaskKinds.Paired, "vae") when isPix2Pix =>
                "vae can't be used with model.architecture: pix2pix, which has no such encoder; use generator, or bicycle_gan",
            (TaskKinds.Paired, "generator")
                when trial.Model.HasInputChannels && trial.Model.InputChannels != trial.Model.Channels =>
                $"generator takes images of model.input_channels ({trial.Model.InputChannels}), so it can't compare generated ones of model.channels ({trial.Model.Channels}); "
                    + "use vae with model.architecture: bicycle_gan, or diversity_loss: mode_seeking or none",
            (TaskKinds.Unpaired, "attribute") when isCycle =>
                "attribute can't be used with reconstruction: cycle, which encodes none; use content, or cross_cycle",
            (TaskKinds.Paired, "content" or "attribute") =>
                $"{trial.Encoder} does not belong to task: paired; use generator or vae",
            (TaskKinds.Unpaired, "generator" or "vae") =>
                $"{trial.Encoder} does not belong to task: unpaired; use content or attribute",
            _ => null,
        };
        if (encoderError is not null)
        {
            yield return ("encoder", encoderError);
        }

        if (trial.Model.LatentDim == 0 && (trial.DiversityLoss != "none" || !isPix2Pix))
        {
            yield return (
                "model.latent_dim",
                "with 0, all images of a condition would be the same; "
                    + "use 1 or more, or diversity_loss: none with model.architecture: pix2pix"
            );
        }
    }
}
