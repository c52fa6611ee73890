using System.Globalization;
using System.Text.Json.Serialization;
using DivCo.Api.V1;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Sweeps.Settings;

/// <summary>The 8-bit values that an image stores, and their meaning for the networks. Packs and checkpoints have it as JSON.</summary>
/// <param name="Channels">Stored channels. A label map has one.</param>
/// <param name="Labels">For a label map, the names of the labels; it stores positions in this list. Otherwise null.</param>
public sealed record PixelFormat(
    int Channels,
    [property: JsonPropertyOrder(1), JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
        string[]? Labels = null
)
{
    /// <summary>The most channels of an image file.</summary>
    public const int MaxChannels = 4;

    /// <summary>The type of a stored value. It's part of the JSON, and so of the hashes of packs.</summary>
    public string Type { get; } = "uint8";

    /// <summary>Channels that the networks see: one for each label of a label map.</summary>
    [JsonIgnore]
    public int ModelChannels => Labels?.Length ?? Channels;

    /// <summary>True for ordinary images, grey or in colour.</summary>
    public bool IsPhoto => this is { Channels: 1 or 3, Labels: null };

    /// <summary>True if image files can have this format.</summary>
    public bool IsValid => Labels is null ? Channels is >= 1 and <= MaxChannels : Channels == 1 && AreLabels(Labels);

    /// <summary>True if files mark the labels with colours instead of numbers.</summary>
    public bool HasColours => Labels?.All(name => name.StartsWith('#')) == true;

    internal static FieldRule LabelsRule =>
        new FieldRule.List(
            $"a list of 2 to {ModelConfig.MaxChannels} different labels: all whole numbers from 0 to 255, or all colours such as \"#ff8000\"",
            items => AreLabels([.. items.Select(NameOf)])
        );

    public bool Equals(PixelFormat? other) => ReferenceEquals(this, other) || ToString() == other?.ToString();

    public override int GetHashCode() => Channels;

    public override string ToString() =>
        Labels is null ? $"{Channels} x {Type}" : $"labels {string.Join(", ", Labels)}";

    /// <summary>Returns the number or colour of each label in image files.</summary>
    public int[] ListLabelValues() => Array.ConvertAll(Labels!, ParseLabel);

    /// <summary>Returns the formats in which a folder's generated images and inputs are stored. Null for one that the trial says nothing about.</summary>
    [Setting(
        "dataset.label_map",
        "Makes the images (of a pair: the targets) label maps with these grey levels, palette indices or colours. They are never blended, and have one channel for each label.",
        Type = typeof(Value),
        RuleFrom = nameof(LabelsRule),
        DefaultText = "none"
    )]
    [Setting(
        "dataset.input_label_map",
        "The same as dataset.label_map, for the inputs of pairs.",
        Type = typeof(Value),
        RuleFrom = nameof(LabelsRule),
        DefaultText = "none",
        When = nameof(FieldConditions.Pairs)
    )]
    internal static (PixelFormat? Images, PixelFormat? Inputs) Parse(TrialSpec trial)
    {
        return (Create(trial.Dataset.LabelMap), Create(trial.Dataset.InputLabelMap));

        static PixelFormat? Create(Value? labels) =>
            labels?.ListValue?.Values is { } items ? new(1, [.. items.Select(NameOf)]) : null;
    }

    private static bool AreLabels(string[] names) =>
        names.Length is >= 2 and <= ModelConfig.MaxChannels
        && names.All(name => ParseLabel(name) >= 0 && name.StartsWith('#') == names[0].StartsWith('#'))
        && names.Distinct().Count() == names.Length;

    private static string NameOf(Value label) =>
        label.HasNumberValue ? $"{label.NumberValue}" : label.StringValue.ToLowerInvariant();

    /// <summary>Returns the number or the colour 0xRRGGBB that a name stands for, or else -1.</summary>
    private static int ParseLabel(string name) =>
        name switch
        {
            { Length: 7 }
            and ['#', .. var digits] when int.TryParse(digits, NumberStyles.AllowHexSpecifier, null, out var colour) =>
                colour,
            _ when byte.TryParse(name, NumberStyles.None, null, out var number) => number,
            _ => -1,
        };
}
