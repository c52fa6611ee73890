using System.Reflection;
using DivCo.Api.V1;
using DivCo.Formats;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Sweeps.Settings;

/// <summary>Copies the values of a trial into the properties that declare them with <see cref="SettingAttribute"/>.</summary>
public static class TrialSettings
{
    /// <summary>Creates an object with the trial's settings. If the trial doesn't use a setting, its property keeps its initial value.</summary>
    public static T Read<T>(TrialSpec trial)
    {
        var settings = Activator.CreateInstance<T>();
        foreach (var property in typeof(T).GetProperties(Declarations.Members))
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
