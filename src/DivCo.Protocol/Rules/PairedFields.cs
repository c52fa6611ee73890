using DivCo.Protocol.V1;

namespace DivCo.Protocol.Rules;

/// <summary>Fields and rules that only apply to task: paired. Some rules exist because pix2pix has no encoder.</summary>
internal static class PairedFields
{
    private static readonly string[] _encoders = ["generator", "vae"];

    private static readonly FieldCondition _task = new(
        "with the built-in networks of task: paired",
        trial => trial.Task == Tasks.Paired && FieldConditions.HasOurNetworks(trial),
        "belongs to the built-in networks of task: paired; remove it"
    );

    public static readonly IReadOnlyList<SpecField> Rows =
    [
        new(
            "model.architecture",
            new FieldRule.Names("bicycle_gan", "pix2pix"),
            "BicycleGAN, which encodes images into latents, or pix2pix, which doesn't."
        )
        {
            Default = "bicycle_gan",
            When = _task,
            Decides = true,
        },
    ];

    /// <param name="representatives">Output of <see cref="TrialDefaults.Representatives"/>.</param>
    public static IEnumerable<Violation> Check(FieldValues space, IReadOnlyList<TrialSpec> representatives)
    {
        var pix2Pix = representatives.Where(IsPix2Pix).ToList();
        if (
            pix2Pix.Any(representative =>
                representative.Objective == "latent_regression"
                || (representative.Objective != "none" && representative.LambdaZ > 0)
            )
        )
        {
            yield return new(
                space.FieldOf("model.architecture"),
                "pix2pix has no encoder to recover latents with; "
                    + "use bicycle_gan, or another objective and no lambda_z"
            );
        }

        if (pix2Pix.Count > 0 && space.Texts("encoder").Contains("vae"))
        {
            yield return new(
                space.FieldOf("encoder"),
                "vae can't be used with model.architecture: pix2pix, which has no such encoder; use generator, or bicycle_gan"
            );
        }

        if (
            space.Integers("model.latent_dim").Contains(0)
            && representatives.Any(representative =>
                representative.Objective != "none" || !(IsPix2Pix(representative) || representative.Model!.HasGenerator)
            )
        )
        {
            yield return new(
                space.FieldOf("model.latent_dim"),
                "with 0, all images of a condition would be the same; "
                    + "use 1 or more, or objective: none with model.architecture: pix2pix or your own generator"
            );
        }

        if (
            representatives.Any(representative =>
                representative.Task == Tasks.Paired
                && representative.Model is { } model
                && (model.HasGenerator || model.HasDiscriminator)
                && FieldConditions.HasOurNetworks(representative)
            )
        )
        {
            yield return new(
                space.FieldOf("model"),
                "task: paired needs both a generator and a discriminator of your own, or neither; name both files, or remove the one that is set"
            );
        }

        foreach (var encoder in space.Texts("encoder"))
        {
            if (
                representatives.FirstOrDefault(representative => IsOfOtherTask(encoder, representative.Task)) is
                { } representative
            )
            {
                var own = representative.Task == Tasks.Paired ? "generator or vae" : "content or attribute";
                yield return new(
                    space.FieldOf("encoder"),
                    $"{encoder} does not belong to task: {representative.Task}; use {own}"
                );
            }
        }
    }

    public static bool IsPix2Pix(TrialSpec trial) =>
        trial.Task == Tasks.Paired && trial.Model?.Architecture == "pix2pix";

    private static bool IsOfOtherTask(string encoder, string task) =>
        TrialFields.Get("encoder").Rule.Allows(Google.Protobuf.WellKnownTypes.Value.ForString(encoder))
        && (
            (task == Tasks.Paired && !_encoders.Contains(encoder))
            || (task == Tasks.Unpaired && _encoders.Contains(encoder))
        );
}
