using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;

namespace DivCo.Cli.Commands;

/// <summary>The settings for images that <c>divco init</c> writes.</summary>
/// <param name="Dataset">Lines below <c>dataset</c>, each with its comment.</param>
/// <param name="Model">Fields of <c>model</c>.</param>
internal sealed record ImageChoices(IReadOnlyList<(string Field, string Comment)> Dataset, IReadOnlyList<string> Model)
{
    /// <param name="parts">The values of the images: those of A and B of pairs, or just one.</param>
    /// <param name="crop">The value of <c>dataset.crop</c>.</param>
    public static ImageChoices Propose(FolderGuess guess, IReadOnlyList<ValueSurvey> parts, string crop, ImageSize size)
    {
        // Grey images are often digits, letters or scans, in which left and right differ.
        var isColour = parts[^1] is { Channels: >= 3, Labels: null };
        List<string> model = [$"image_size: {size.Setting}"];
        List<(string, string)> dataset =
        [
            (
                $"crop: {crop}",
                "center: the middle part; none: squeeze all of it; random: patches at the original scale"
            ),
            (
                $"flip: {(isColour ? "true" : "false")}",
                "mirrors images at random; false if left and right differ, as in text"
            ),
        ];

        var heldOut =
            guess.HeldBack > 0 ? 0 : TrainingRecipe.ChooseHeldOut(guess.Parts, guess.Kind == DatasetKind.ImageDomains);
        if (heldOut > 0)
        {
            dataset.Add(($"validation: {heldOut:0.###}", "share of the images that only the metrics see"));
        }

        // The default of load_size would enlarge pairs and domains.
        if (guess.Kind != DatasetKind.LabelledImages && crop != "random")
        {
            dataset.Add(
                (
                    $"load_size: {size.Setting}",
                    "raise it with image_size; if it's larger, each step takes a random part"
                )
            );
        }

        if (parts is [var a, var b])
        {
            // A drawing has many matching photos, so the much smoother half is the input.
            var isReversed = guess.AreHalves && 1 - b.Smooth < (1 - a.Smooth) * 2 / 3;
            var direction = isReversed ? "BtoA" : "AtoB";
            parts = isReversed ? [b, a] : parts;
            dataset.Add(
                (
                    $"direction: {direction}",
                    "A is the left half or folder A; if you change it, also swap the input_ fields"
                )
            );
        }

        foreach (var (values, prefix) in parts.Zip(parts.Count == 2 ? ["input_", ""] : (string[])[""]))
        {
            var labels = values.Labels;
            if (labels is not null)
            {
                dataset.Add(
                    (
                        $"{prefix}label_map: {FormatLabels(labels)}",
                        "never blended; remove it if these aren't label maps"
                    )
                );
            }

            var channels = values switch
            {
                _ when labels is not null => labels.Count,
                { HasExtraBand: true } => values.Channels,
                { Channels: 1 or 2 } => 1,
                _ => 3,
            };
            model.Add($"{prefix}channels: {channels}");
        }

        return new(dataset, model);
    }

    public static string FormatLabels(IEnumerable<string> labels) =>
        $"[{string.Join(", ", labels.Select(label => label.StartsWith('#') ? $"\"{label}\"" : label))}]";
}
