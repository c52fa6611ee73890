using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>The default of <c>dataset.hold_out</c>. It's filled in where a sweep begins, because a stored sweep must keep the images that it has.</summary>
public static class HoldOut
{
    public const string Path = "dataset.hold_out";

    /// <summary>Returns true if a spec trains on a folder of images, and neither sets the field nor asks to train on all images.</summary>
    /// <param name="given">A spec without its defaults. It needn't be valid.</param>
    public static bool IsOpen(SweepSpec given) =>
        given.Trial?.Dataset
            is { Name: KnownDataset.ImageFolder, HasHoldOut: false }
                and not { HasValidation: true, Validation: 0 }
        && !given.Parameters.ContainsKey(Path)
        && !given.Parameters.ContainsKey("dataset.validation");

    /// <summary>Returns a copy of a spec with the default, if it <see cref="IsOpen"/>. Otherwise returns the spec.</summary>
    /// <param name="stored">The sweep that the spec continues. Null for a new one.</param>
    public static SweepSpec Fill(SweepSpec given, SweepSpec? stored)
    {
        if (!IsOpen(given) || (stored is not null && stored.Trial?.Dataset?.HoldOut != true))
        {
            return given;
        }

        var spec = given.Clone();
        spec.Trial.Dataset.HoldOut = true;
        return spec;
    }
}
