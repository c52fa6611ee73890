using DivCo.Training.Config;
using DivCo.Training.Tasks.Exported;

namespace DivCo.Training.Tasks.Alternating;

/// <summary>An exported network that <see cref="TrialNetworkCheck"/> has opened.</summary>
/// <param name="Role">generator, discriminator or encoder.</param>
internal sealed record TrialNetwork(string Role, string File, ExportedNetwork Network)
{
    public string Field => $"trial.model.{Role}";

    /// <summary>Returns the field and the file, as the start of a message.</summary>
    public override string ToString() => $"{Field}: {Path.GetFileName(File)}";
}

/// <summary>Finds networks that train, but perhaps not as their author expects. Each method returns a warning, or null if there is no reason for one.</summary>
internal static class NetworkWarnings
{
    private const int MostNames = 12;

    public static string? FindUnboundedImages(TrialNetwork one) =>
        one.Role == "generator"
        && one.Network.LastNode is { } last
        && last.Operator.TrimEnd('_') is not ("tanh" or "hardtanh" or "clamp" or "clip")
            ? $"{one} doesn't end in tanh, but real images are in [-1, 1]. It trains as it is; pictures, metrics and divco generate clamp its images to that range"
            : null;

    /// <param name="condition">Shape of one condition: [classes], or [C, H, W].</param>
    public static string? FindIgnoredLabels(IReadOnlyList<TrialNetwork> networks, long[] condition)
    {
        if (condition is not [> 1 and var labels])
        {
            return null;
        }

        var generator = networks.FirstOrDefault(one => one is { Role: "generator", Network.IgnoresCondition: true });
        var discriminator = networks.FirstOrDefault(one =>
            one is { Role: "discriminator", Network.IgnoresCondition: true }
        );
        if (generator is null)
        {
            return discriminator is null
                ? null
                : $"{discriminator} takes no labels, so nothing ties images to their classes; give it the labels, or write a step with a class loss, as docs/steps.md shows";
        }

        var warning = $"{generator} gets only latents, so its images don't depend on the {labels} labels";
        if (discriminator is null)
        {
            warning +=
                ". The discriminator does get them, and can recognise generated images by their wrong labels; give the labels to both networks or to neither";
        }

        var latents = generator.Network.TaskInputs[0].Shape[0];
        return latents > labels
            ? $"{warning}. If its input is latents and labels in one tensor, use model.latent_dim: {latents - labels}"
            : warning;
    }

    /// <summary>Names the weights of a generator or a discriminator that no loss of the trial trains. Runs the network on the CPU.</summary>
    public static string? FindUntrained(TrialNetwork one, OptimizerConfig optimizer)
    {
        var names = ExportedNetwork.Explain(one.Field, one.File, () => NetworkCheck.FindUntrained(one.File));
        if (names.Count == 0)
        {
            return null;
        }

        var listed = string.Join(", ", names.Take(MostNames).Select(ExportedNetworkException.Quote));
        var more = names.Count > MostNames ? $" and {names.Count - MostNames} more" : "";
        var effect =
            optimizer.WeightDecay > 0
                ? "Only optimizer.weight_decay changes them, and shrinks them towards 0"
                : "The training leaves them as they are";
        return $"{one} has weights that never get a gradient: {listed}{more}. {effect}. "
            + "They are unused, lie behind detach(), argmax or rounding, or need a loss that the trial lacks; if that is intended, freeze them with requires_grad_(False)";
    }
}
