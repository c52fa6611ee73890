using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>The fields of optimizers. Each is declared once, as <c>optimizer.X</c> for all networks, and also exists as <c>optimizers.NAME.X</c>.</summary>
public static class OptimizerFields
{
    internal const string Common = "optimizer",
        Named = "optimizers";

    /// <summary>The schedule of a learning rate that never falls.</summary>
    internal const string Constant = "constant";

    /// <summary>Returns true for a field that only matters once a learning rate falls.</summary>
    public static bool IsOfDecay(string path) =>
        Contains(path) && path.Split('.')[^1] is "schedule" or "decay_from" or "final_factor";

    internal static bool Contains(string path) => path.Split('.')[0] is Common or Named;

    /// <summary>Returns a declared field. If it sets the optimizers of all networks, also returns the field for one network.</summary>
    internal static IEnumerable<SpecField> Expand(SpecField declared)
    {
        yield return declared;
        if (declared.Path.Split('.') is [Common, var name])
        {
            yield return declared with
            {
                Path = $"{Named}.{ParameterPath.AnyName}.{name}",
                Help = $"Like {declared.Path}, for one network: G, D, E or D_content.",
                Default = new($"{declared.Path}, else the network's own"),
                OtherNames = [],
            };
        }
    }

    /// <summary>Returns false if all learning rates of a trial are constant.</summary>
    internal static bool MayDecay(TrialSpec trial)
    {
        var common = trial.Optimizer?.Schedule ?? "";
        var schedules = trial.Optimizers.Values.Select(network => network.Schedule).Append(common);
        return schedules.Any(schedule => schedule is not ("" or Constant));
    }

    /// <summary>Checks the optimizers of the built-in tasks.</summary>
    internal static IEnumerable<Violation> Check(FieldValues space) =>
        (
            from trial in space.Corners
            from found in TrainedNetworks.Of(trial).Check(trial)
            select new Violation(space.FieldOf(found.Path), found.Error)
        ).DistinctBy(violation => violation.Field);
}
