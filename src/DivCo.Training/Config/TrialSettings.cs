using System.Reflection;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Training.Config;

/// <summary>Copies the values of a trial into the properties that declare them with <see cref="SettingAttribute"/>.</summary>
internal static class TrialSettings
{
    public static T Read<T>(TrialSpec trial) => (T)Read(typeof(T), trial);

    /// <summary>Creates an object with the trial's settings. If the trial doesn't use a setting, its property keeps its initial value.</summary>
    public static object Read(Type type, TrialSpec trial)
    {
        var settings = Activator.CreateInstance(type)!;
        foreach (var property in type.GetProperties(Declarations.Members))
        {
            if (
                property.GetCustomAttribute<SettingAttribute>() is { Path: var path }
                && (ParameterPath.Get(trial, path) ?? TrialFields.Get(path).Default?.Implied) is { } value
            )
            {
                var wanted = Nullable.GetUnderlyingType(property.PropertyType) ?? property.PropertyType;
                value = wanted == typeof(ImageSize) ? ImageSize.Of((Value)value) : value;
                property.SetValue(settings, wanted.IsEnum ? Choice.Parse(wanted, (string)value) : value);
            }
        }

        return settings;
    }
}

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
        foreach (var field in TrialFields.All)
        {
            if (
                field.Rule is FieldRule.Names known
                && ParameterPath.Get(trial, field.Path) is string name
                && !known.Members.Contains(name)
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
