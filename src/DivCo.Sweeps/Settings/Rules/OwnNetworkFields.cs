using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>The fields that replace networks of a built-in task with the user's own TorchSharp modules.</summary>
public static class OwnNetworkFields
{
    public const string Generator = "model.generator";

    public const string Discriminator = "model.discriminator";

    public const string Losses = "model.losses";

    public const string Assembly = "model.assembly";

    public static bool AreSet(TrialSpec trial) => trial.Model is { HasGenerator: true } or { HasDiscriminator: true };

    public static bool AreSet(SweepSpec spec) => ListClasses(spec).Exists(one => one.Path != Losses);

    /// <summary>Returns every class that a spec names, as a fixed or a searched value, with the path of its field.</summary>
    public static List<(string Path, string Name)> ListClasses(SweepSpec spec) =>
        [
            .. from path in (string[])[Generator, Discriminator, Losses]
            from name in new FieldValues(spec).Texts(path)
            select (path, name),
        ];

    /// <summary>Returns a copy of a spec that names an assembly.</summary>
    public static SweepSpec WithAssembly(SweepSpec spec, string assembly)
    {
        var copy = spec.Clone();
        ParameterPath.Set(copy.Trial ??= new(), Assembly, assembly);
        return copy;
    }

    /// <summary>Returns a spec with the assembly of a stored sweep, if it needs one and names none.</summary>
    public static SweepSpec KeepAssembly(SweepSpec spec, SweepSpec stored) =>
        AreSet(spec)
        && spec.Trial?.Model is not { HasAssembly: true }
        && stored.Trial?.Model is { HasAssembly: true } old
            ? WithAssembly(spec, old.Assembly)
            : spec;

    internal static IEnumerable<Violation> Check(SweepSpec complete, FieldValues space)
    {
        if (complete.Parameters.ContainsKey(Assembly))
        {
            yield return new($"parameters.{Assembly}", $"can't be searched; search {Generator} or {Discriminator}");
        }

        if (
            space.Corners.FirstOrDefault(trial => AreSet(trial) && !FieldConditions.IsTrainedInTurns(trial)) is
            { } other
        )
        {
            yield return new(
                space.FieldOf("model.architecture"),
                $"{other.Model.Architecture} can't train your own networks; remove this field"
            );
        }
    }
}
