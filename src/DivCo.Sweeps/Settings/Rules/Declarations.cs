using System.Reflection;

namespace DivCo.Sweeps.Settings;

/// <summary>The settings that the code of this project declares with <see cref="SettingAttribute"/>.</summary>
public static class Declarations
{
    internal const BindingFlags Members =
        BindingFlags.Public
        | BindingFlags.NonPublic
        | BindingFlags.Instance
        | BindingFlags.Static
        | BindingFlags.DeclaredOnly;

    private static readonly Type[] _types = typeof(Declarations).Assembly.GetTypes();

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
                .Concat(Objectives.All.Select(objective => objective.ToField()))
                .OrderBy(field => field.Path.Contains('.'))
                .ThenBy(field => field.Path, StringComparer.Ordinal),
        ];
    }
}
