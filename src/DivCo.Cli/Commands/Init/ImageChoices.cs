using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;

namespace DivCo.Cli.Commands;

/// <summary>The settings for images that <c>divco init</c> writes.</summary>
/// <param name="Dataset">Lines below <c>dataset</c>, each with its comment.</param>
/// <param name="Model">Fields of <c>model</c>.</param>
internal sealed record ImageChoices(IReadOnlyList<(string Field, string Comment)> Dataset, IReadOnlyList<string> Model)
{
    /// <param name="parts">The values of the images: those of the inputs and the targets, or just one.</param>
    /// <param name="crop">The value of <c>dataset.crop</c>.</param>
    public static ImageChoices Propose(
        FolderSurvey survey,
        IReadOnlyList<ValueSurvey> parts,
        string crop,
        ImageSize size
    )
    {
        List<string> model = [$"image_size: {size.Setting}"];
        List<(string, string)> dataset =
        [
            (
                $"crop: {crop}",
                "center: the middle part; none: squeeze all of it; random: patches at the original scale"
            ),
            ("# flip: true", "uncomment it if your images may be mirrored, as most photos may, but not text"),
        ];

        // The default of load_size would enlarge pairs and domains.
        if (survey.Kind != DatasetKind.LabelledImages && crop != "random")
        {
            dataset.Add(
                (
                    $"load_size: {size.Setting}",
                    "raise it with image_size; if it's larger, each step takes a random part"
                )
            );
        }

        foreach (var (values, prefix) in parts.Zip(parts.Count == 2 ? ["input_", ""] : (string[])[""]))
        {
            if (survey.Patterns.HasEqualSides && prefix == "input_")
            {
                model.Add("input_channels: 1"); // the model learns to colourise
                continue;
            }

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
