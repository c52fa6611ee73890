using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Training.Rules;

/// <summary>Checks that the networks of each trial's task have what its objectives and its encoder need.</summary>
internal static class TaskRules
{
    public static IEnumerable<Violation> Check(FieldValues space) =>
        space
            .Corners.SelectMany(Check)
            .Distinct()
            .Select(error => new Violation(space.FieldOf(error.Path), error.Text));

    private static IEnumerable<(string Path, string Text)> Check(TrialSpec trial)
    {
        var isPix2Pix = FieldConditions.IsPix2Pix(trial);
        var isCycle = trial.Reconstruction == "cycle";
        if (Declarations.Objectives.FirstOrDefault(one => one.EstimatesLatents && one.IsIn(trial)) is { } objective)
        {
            var other = $"or another objective and no {objective.Weight}";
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

        var encoderError = (trial.Task, trial.Encoder) switch
        {
            (Tasks.Paired, "vae") when isPix2Pix =>
                "vae can't be used with model.architecture: pix2pix, which has no such encoder; use generator, or bicycle_gan",
            (Tasks.Unpaired, "attribute") when isCycle =>
                "attribute can't be used with reconstruction: cycle, which encodes none; use content, or cross_cycle",
            (Tasks.Paired, "content" or "attribute") =>
                $"{trial.Encoder} does not belong to task: paired; use generator or vae",
            (Tasks.Unpaired, "generator" or "vae") =>
                $"{trial.Encoder} does not belong to task: unpaired; use content or attribute",
            _ => null,
        };
        if (encoderError is not null)
        {
            yield return ("encoder", encoderError);
        }

        if (trial.Model.LatentDim == 0 && (trial.Objective != "none" || !(isPix2Pix || trial.Model.HasGenerator)))
        {
            yield return (
                "model.latent_dim",
                "with 0, all images of a condition would be the same; "
                    + "use 1 or more, or objective: none with model.architecture: pix2pix or your own generator"
            );
        }

        if (trial.Task == Tasks.Paired && trial.Model.HasGenerator != trial.Model.HasDiscriminator)
        {
            yield return (
                "model",
                "task: paired needs both a generator and a discriminator of your own, or neither; name both files, or remove the one that is set"
            );
        }
    }
}
