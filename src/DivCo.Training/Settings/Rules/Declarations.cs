using System.Reflection;

namespace DivCo.Training.Settings;

/// <summary>
/// The settings and objectives that the code of this project declares. Reading attributes runs none of that code, so it doesn't load libtorch.
/// </summary>
public static class Declarations
{
    internal const BindingFlags Members =
        BindingFlags.Public
        | BindingFlags.NonPublic
        | BindingFlags.Instance
        | BindingFlags.Static
        | BindingFlags.DeclaredOnly;

    private static readonly Type[] _types = typeof(Declarations).Assembly.GetTypes();

    /// <summary>All objectives, in the order in which their terms are added.</summary>
    internal static IReadOnlyList<ObjectiveAttribute> Objectives { get; } =
    [
        .. _types
            .Select(FindObjective)
            .OfType<ObjectiveAttribute>()
            .OrderBy(objective => objective.Order)
            .ThenBy(objective => objective.Name, StringComparer.Ordinal),
    ];

    /// <summary>Returns all settings, sorted by path, with those outside of groups first. <see cref="TrialFields"/> keeps the result.</summary>
    public static IReadOnlyList<SpecField> FindSettings()
    {
        var settings =
            from type in _types
            from member in (MemberInfo[])[type, .. type.GetProperties(Members), .. type.GetMethods(Members)]
            from setting in member.GetCustomAttributes<SettingAttribute>(inherit: false)
            from field in OptimizerFields.Expand(setting.ToField(member))
            select field;
        return
        [
            .. settings
                .Concat(Objectives.Select(objective => objective.ToField()))
                .OrderBy(field => field.Path.Contains('.'))
                .ThenBy(field => field.Path, StringComparer.Ordinal),
        ];
    }

    private static ObjectiveAttribute? FindObjective(Type type)
    {
        var objective = type.GetCustomAttribute<ObjectiveAttribute>(inherit: false);
        objective?.Term = type;
        return objective;
    }
}
