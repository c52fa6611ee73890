using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Data.Folders;

namespace DivCo.Cli.Commands;

/// <summary>The settings for images that <c>divco init</c> writes.</summary>
/// <param name="Dataset">Lines below <c>dataset</c>, each with its comment.</param>
/// <param name="Model">Fields of <c>model</c>.</param>
internal sealed record ImageChoices(IReadOnlyList<(string Field, string Comment)> Dataset, IReadOnlyList<string> Model)
{
    // Sizes with which a first training takes minutes on two CPU cores. All built-in networks take multiples of 4.
    private const int Shorter = 32,
        Patch = 64,
        Multiple = 4,
        MostAspect = 8;

    /// <param name="parts">The values of the images: those of inputs and targets, or just one.</param>
    /// <param name="crop">The user's choice of <c>dataset.crop</c>. Null to choose by the sizes of the images.</param>
    /// <param name="isEnlarged">True if the task's default for <c>dataset.load_size</c> would enlarge the images.</param>
    public static ImageChoices Propose(IReadOnlyList<ValueSurvey> parts, bool isPack, string? crop, bool isEnlarged)
    {
        crop ??= parts.All(part => part.HasOneSize) ? "none" : "center";
        var aspect = parts[^1].Aspect;
        var patch = Math.Clamp(parts[^1].ShortestSide / Multiple * Multiple, Shorter, Patch);
        var size = crop == "random" ? patch : new ImageSize(Side(1 / aspect), Side(aspect));
        List<string> model = [$"image_size: {size.Setting}"];
        List<(string, string)> dataset =
        [
            (
                $"crop: {crop}",
                "center: the middle part; none: squeeze all of it; random: patches at the original scale"
            ),
            ("flip: false", "true mirrors images at random; this helps if left and right mean the same"),
        ];
        if (isEnlarged && crop != "random")
        {
            dataset.Add(
                (
                    $"load_size: {size.Setting}",
                    "raise it with image_size; if it's larger, each step takes a random part"
                )
            );
        }

        if (parts.Count == 2)
        {
            dataset.Add(("direction: AtoB", "A is the input; for BtoA, also swap the fields of inputs and targets"));
        }

        foreach (var (values, prefix) in parts.Zip(parts.Count == 2 ? ["input_", ""] : (string[])[""]))
        {
            var labels = isPack ? null : values.Labels;
            var hasRange = values.Type != PixelFormat.Bytes && values.Format.Range is null;
            if (labels is not null)
            {
                dataset.Add(
                    (
                        $"{prefix}label_map: {FormatLabels(labels)}",
                        "never blended; remove it if these aren't label maps"
                    )
                );
            }
            else if (hasRange && values.Max > values.Min)
            {
                dataset.Add(
                    (
                        $"{prefix}range: [{values.Min}, {values.Max}]",
                        "the lowest and the highest value; they become -1 and 1"
                    )
                );
            }

            var channels = values switch
            {
                _ when isPack => values.Format.ModelChannels,
                _ when labels is not null => labels.Count,
                { HasExtraBand: true } => values.Channels,
                { Channels: 1 or 2 } => 1,
                _ => 3,
            };
            model.Add($"{prefix}channels: {channels}");
        }

        return new(dataset, model);

        static int Side(double factor) =>
            Multiple * (int)Math.Round(Math.Clamp(factor, 1, MostAspect) * Shorter / Multiple);
    }

    public static string FormatLabels(IEnumerable<string> labels) =>
        $"[{string.Join(", ", labels.Select(label => label.StartsWith('#') ? $"\"{label}\"" : label))}]";
}
