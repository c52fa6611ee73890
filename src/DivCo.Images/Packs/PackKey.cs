using System.Text.Json;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Packs;

/// <summary>The settings that decide which pixels a trial gets from a data set, as a text. Running sweeps have it in their files, so don't change it.</summary>
public static class PackKey
{
    /// <summary>Returns words such as <c>split=train</c>. A setting that isn't set has no word, so a new setting leaves earlier keys as they are.</summary>
    public static string For(DatasetRequest request)
    {
        (string Name, string? Value)[] settings =
        [
            ("split", request.Split == Split.Train ? "train" : "test"),
            ("task", DatasetKinds.TaskOf(request.Kind ?? DatasetKind.LabelledImages)),
            ("image_size", Format(request.ImageSize)),
            ("channels", ToJson(request.Channels)),
            ("input_channels", ToJson(request.InputChannels)),
            ("load_size", request.LoadSize is { } size ? Format(size) : null),
            ("crop", ToJson(request.Crop)),
            ("patches", IfSet(request.HasPatches)),
            ("format", Format(request.Format)),
            ("input_format", Format(request.InputFormat)),
            ("images", ToJson(request.Patterns.Images)),
            ("input", ToJson(request.Patterns.Input)),
            ("target", ToJson(request.Patterns.Target)),
            ("input_half", request.Patterns.InputHalf),
            ("held_out", request.Validation > 0 ? ToJson(request.Validation) : null),
            ("hold_out", IfSet(request.HoldsOut)),
            ("split_version", request.HasFirstSplit ? null : ToJson(request.SplitVersion)),
        ];
        return string.Join(' ', settings.Where(one => one.Value is not null).Select(one => $"{one.Name}={one.Value}"));
    }

    private static string Format(ImageSize size) => $"{size.Height}x{size.Width}";

    /// <summary>The third element is always null, but the keys of running sweeps have it.</summary>
    private static string? Format(PixelFormat? format) =>
        format is null ? null : ToJson(new object?[] { format.Channels, format.Type, null, format.Labels });

    private static string? IfSet(bool flag) => flag ? "true" : null;

    private static string? ToJson(object? value) => value is null ? null : JsonSerializer.Serialize(value);
}
