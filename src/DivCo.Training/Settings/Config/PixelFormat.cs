using System.Globalization;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Protocol.V1;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Training.Settings;

/// <summary>The values that an image stores, and their meaning for the networks. Packs and checkpoints have it as JSON.</summary>
/// <param name="Channels">Stored channels. A label map has one.</param>
/// <param name="Type">uint8, uint16, int16 or float32.</param>
/// <param name="Range">The stored values that become -1 and 1. Null for the ends of an integer type; floats then stay as they are.</param>
/// <param name="Labels">For a label map, the names of the labels; it stores positions in this list. Otherwise null.</param>
public sealed record PixelFormat(
    int Channels,
    string Type,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] double[]? Range = null,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string[]? Labels = null
) : IJsonOnDeserialized
{
    public const string Bytes = "uint8",
        Words = "uint16",
        SignedWords = "int16",
        Floats = "float32";

    /// <summary>Channels that the networks see: one for each label of a label map.</summary>
    [JsonIgnore]
    public int ModelChannels => Labels?.Length ?? Channels;

    /// <summary>The stored values that become -1 and 1.</summary>
    [JsonIgnore]
    public (double Low, double High) Limits =>
        Type switch
        {
            _ when Range is [var low, var high] => (low, high),
            Bytes => (0, byte.MaxValue),
            Words => (0, ushort.MaxValue),
            SignedWords => (short.MinValue, short.MaxValue),
            _ => (-1, 1),
        };

    /// <summary>True for ordinary 8-bit images, grey or in colour.</summary>
    internal bool IsPhoto => this is { Type: Bytes, Channels: 1 or 3, Range: null, Labels: null };

    /// <summary>True if files mark the labels with colours instead of numbers.</summary>
    internal bool HasColours => Labels?.All(name => name.StartsWith('#') && ParseLabel(name) >= 0) == true;

    /// <summary>Size of a stored value in bytes. 0 if the type is unknown.</summary>
    internal int ValueBytes =>
        Type switch
        {
            Bytes => 1,
            Words or SignedWords => 2,
            Floats => 4,
            _ => 0,
        };

    internal static FieldRule RangeRule =>
        new FieldRule.List("[low, high]: two numbers, the lower one first", items =>
            items.All(item => item.HasNumberValue) && IsRange([.. items.Select(item => item.NumberValue)])
        );

    internal static FieldRule LabelsRule =>
        new FieldRule.List(
            $"a list of 2 to {ModelConfig.MaxChannels} different labels: all whole numbers from 0 to 65535, or all colours such as \"#ff8000\"",
            items =>
                items.Select(NameOf).ToArray() is var names
                && AreLabels(names)
                && names.All(name => ParseLabel(name) >= 0 && name[0] == '#' == names[0].StartsWith('#'))
        );

    public bool Equals(PixelFormat? other) => ReferenceEquals(this, other) || ToString() == other?.ToString();

    public override int GetHashCode() => HashCode.Combine(Channels, Type);

    public override string ToString() =>
        Labels is null
            ? $"{Channels} x {Type}{(Range is null ? "" : $" from {Range[0]} to {Range[1]}")}"
            : $"labels {string.Join(", ", Labels)}";

    void IJsonOnDeserialized.OnDeserialized()
    {
        var fault = this switch
        {
            { Channels: < 1 or > ModelConfig.MaxChannels } =>
                $"{Channels} channels; use 1 to {ModelConfig.MaxChannels}",
            { ValueBytes: 0 } => $"an unknown type; use {Bytes}, {Words}, {SignedWords} or {Floats}",
            { Range: { } range } when !IsRange(range) => "a range that isn't two finite numbers, the lower one first",
            { Labels: { } names } when !AreLabels(names) || (Channels, Type) != (1, Bytes) || Range is not null =>
                $"invalid labels; a label map has 2 to {ModelConfig.MaxChannels} different names, one channel of {Bytes}, and no range",
            _ => null,
        };
        if (fault is not null)
        {
            throw new JsonException($"a part has {fault}");
        }
    }

    /// <summary>Returns the number or colour of each label in image files. That's its name if all names are such, and otherwise its position.</summary>
    internal int[] ListLabelValues() =>
        Array.ConvertAll(Labels!, ParseLabel) is var values && values.Min() >= 0
            ? values
            : [.. Enumerable.Range(0, values.Length)];

    /// <summary>Returns the formats in which a folder's generated images and inputs are stored. Null for one that the trial says nothing about.</summary>
    [Setting(
        "dataset.range",
        "The two values of the images (of a pair: the targets) that become -1 and 1; others are clipped. With it, 16-bit files keep their precision.",
        Type = typeof(Value),
        RuleFrom = nameof(RangeRule),
        DefaultText = "8 bits, from 0 to 255; a pack: its own range",
        When = nameof(FieldConditions.NoLabelMap)
    )]
    [Setting(
        "dataset.input_range",
        "The same as dataset.range, for the inputs of pairs.",
        Type = typeof(Value),
        RuleFrom = nameof(RangeRule),
        DefaultText = "8 bits, from 0 to 255; a pack: its own range",
        When = nameof(FieldConditions.NoInputLabelMap)
    )]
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
        var dataset = trial.Dataset;
        var model = TrialSettings.Read<ModelConfig>(trial);
        return (
            Create(model.Channels, dataset.Range, dataset.LabelMap),
            Create(model.InputChannels, dataset.InputRange, dataset.InputLabelMap)
        );

        static PixelFormat? Create(int channels, Value? range, Value? labels) =>
            (range?.ListValue?.Values, labels?.ListValue?.Values) switch
            {
                (_, { } items) => new(1, Bytes, Labels: [.. items.Select(NameOf)]),
                ([{ NumberValue: var low }, { NumberValue: var high }], _) => new(
                    channels,
                    high > byte.MaxValue ? Words : Bytes,
                    [low, high]
                ),
                _ => null,
            };
    }

    private static bool IsRange(double[] range) =>
        range is [>= float.MinValue and var low, <= float.MaxValue and var high] && high - low >= float.Epsilon;

    private static bool AreLabels(string[] names) =>
        names.Length is >= 2 and <= ModelConfig.MaxChannels
        && names.All(name => name is { Length: > 0 and <= 255 } && !name.Any(char.IsControl))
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
            _ when ushort.TryParse(name, NumberStyles.None, null, out var number) => number,
            _ => -1,
        };
}
