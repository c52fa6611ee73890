using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>Converts choices in a spec, such as <c>cross_cycle</c>, to enum members with the same names.</summary>
public static class Choice
{
    /// <summary>Converts a name such as <c>cross_cycle</c> to the member <c>CrossCycle</c>.</summary>
    /// <param name="name">Name in the spec. If the trial doesn't use the field, the name is empty, and the first member is returned.</param>
    public static T Parse<T>(string name)
        where T : struct, Enum => name.Length == 0 ? default : (T)Parse(typeof(T), name);

    internal static object Parse(Type type, string name) =>
        Enum.Parse(type, name.Replace("_", "", StringComparison.Ordinal), ignoreCase: true);

    /// <summary>
    /// Checks that this release knows all choices in a trial, such as <c>cross_cycle</c>. If a later release accepted the sweep, the trial may
    /// contain newer choices.
    /// </summary>
    /// <exception cref="TrainingConfigException">A choice is unknown.</exception>
    internal static void CheckNames(TrialSpec trial)
    {
        foreach (var field in ParameterPath.In(trial).Select(TrialFields.Get))
        {
            if (
                field.Rule is FieldRule.Names known
                && ParameterPath.Get(trial, field.Path) is string name
                && !known.Allows(name)
            )
            {
                throw new TrainingConfigException(
                    $"trial.{field.Path}: this release doesn't know '{name}', only {string.Join(", ", known.Members)}; "
                        + "continue the sweep with the release that accepted it."
                );
            }
        }
    }
}
