using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>The fields that divide an image-folder into training and validation images.</summary>
public static class SplitFields
{
    public const string Validation = "dataset.validation";

    public const string HoldOut = "dataset.hold_out";

    public const string Version = "dataset.split_version";

    /// <summary>The value of <see cref="Version"/> that a sweep without that field has.</summary>
    public const int FirstVersion = 1;

    public const int LatestVersion = 2;

    public static IReadOnlyList<string> All { get; } = [Validation, HoldOut, Version];

    /// <summary>Returns true if a spec trains on a folder of images.</summary>
    public static bool ApplyTo(SweepSpec spec) =>
        new FieldValues(spec).Texts("dataset.name").Contains(KnownDataset.ImageFolder);

    /// <summary>Returns true if a spec asks for all images, or searches their share. <see cref="HoldOut"/> would overrule its share of 0.</summary>
    internal static bool ExcludeHoldOut(SweepSpec given) =>
        given.Trial?.Dataset is { HasValidation: true, Validation: 0 } || given.Parameters.ContainsKey(Validation);
}
