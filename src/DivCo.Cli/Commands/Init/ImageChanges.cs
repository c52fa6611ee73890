using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>Everything that training does to a user's images, and the cases in which they lose most of their information.</summary>
internal sealed class ImageChanges(DatasetRequest request, FolderReport report)
{
    /// <summary>Largest share of an image's area that may be cut off without a warning. A square of a 4:3 photo loses a quarter.</summary>
    private const double MostUnseen = 0.4;

    /// <summary>Returns a line for each change, with the field that controls it.</summary>
    public IEnumerable<string> Describe()
    {
        var size = request.ImageSize;
        var isTraining = request.Split == Split.Train;
        var load = isTraining ? request.LoadSize ?? size : size;
        var place = isTraining ? "a random" : "the middle";
        yield return report switch
        {
            _ when request.HasPatches => $"each keeps its scale, and the model sees {place} patch of {Show(size)}",
            { Crop: true } =>
                $"the middle part of each is scaled to {Show(load)} (dataset.crop: none squeezes the whole image instead, and random takes patches)",
            { Squeezed: > 0 } =>
                $"each is squeezed into {Show(load)} (dataset.crop: center takes the middle part instead, and random takes patches)",
            _ => $"each is scaled to {Show(load)} if it has another size",
        };
        if (load != size)
        {
            yield return $"the model sees a random part of {Show(size)} from that (dataset.load_size: {size.Setting} shows it all)";
        }

        (int Count, string One, string Many, string Text)[] counts =
        [
            (report.Small, "is", "are", "smaller than a patch, and mirrored at the right and lower edges to fill it"),
            (report.Converted, "is", "are", "converted between grey and RGB, to fit the model's channels"),
            (report.Transparent, "has", "have", "transparent pixels, which become white"),
            (report.Animated, "is", "are", "animated, and only the first frame is used"),
        ];
        foreach (var (count, one, many, text) in counts.Where(change => change.Count > 0))
        {
            yield return $"{count} of them {CountText.Verb(count, one, many)} {text}";
        }

        if (isTraining)
        {
            yield return request.Flip
                ? "half of the time, left and right are mirrored (dataset.flip: false prevents that)"
                : "none is mirrored (dataset.flip: true mirrors them at random)";
        }

        if (isTraining && report.IsSideBySide)
        {
            yield return $"the {request.Patterns.InputHalf ?? ImagePatterns.Left} half of each file is the input, and the other half its target ({ImagePatterns.HalfField})";
        }

        foreach (var (name, _, values) in ListParts())
        {
            yield return values.Format.Labels is { } labels
                ? $"{name}: label maps, never blended, with one channel for each of {labels.Length} labels"
                : $"{name}: {values.Format}; values from 0 to 255 become -1 to 1";
        }
    }

    public IEnumerable<string> FindWarnings() =>
        ListParts()
            .Select(part => FindLoss(part.Name, part.Prefix, part.Values))
            .Append(
                report.Unseen > MostUnseen
                    ? $"training never sees {report.Unseen:0%} of the images' area; give model.image_size their proportions, or set dataset.crop: none or random"
                    : null
            )
            .Append(
                report.IsSideBySide && request.Patterns.InputHalf is null
                    ? $"there are no folders trainA and trainB, so each file is read as in pix2pix, as a pair with the input on the left; confirm or change that with {ImagePatterns.HalfField}"
                    : null
            )
            .OfType<string>();

    private static string Show(ImageSize size) => $"{size.Width} x {size.Height}";

    /// <summary>Returns each image of a sample, with the start of the names of its fields.</summary>
    private IEnumerable<(string Name, string Prefix, ValueSurvey Values)> ListParts() =>
        report.Values switch
        {
            [var a, var b] => [("inputs", "input_", a), ("targets", "", b)],
            _ => report.Values.Select(values => ("images", "", values)),
        };

    private static string? FindLoss(string name, string prefix, ValueSurvey values) =>
        values switch
        {
            { Format.Labels: not null } => null,
            { Labels: { } labels } =>
                $"the {name} look like label maps, but are blended and scaled like photos; if they are, "
                    + $"set dataset.{prefix}label_map: {ImageChoices.FormatLabels(labels)} and model.{prefix}channels: {labels.Count}",
            { HasExtraBand: true } when values.Channels != values.Format.Channels =>
                $"the last channel of the {name} is taken for transparency, which makes them pale; if it's data, set model.{prefix}channels: {values.Channels}",
            _ => null,
        };
}
