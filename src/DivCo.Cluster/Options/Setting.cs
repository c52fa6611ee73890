using System.ComponentModel;
using System.ComponentModel.DataAnnotations;
using System.Reflection;
using System.Text.Json;

namespace DivCo.Cluster.Options;

/// <summary>The names and the default of one property of <see cref="ServerSettings"/>.</summary>
internal sealed record Setting(PropertyInfo Property)
{
    public const string VariablePrefix = "DIVCO_SERVER_";

    public static readonly IReadOnlyList<Setting> All =
    [
        .. typeof(ServerSettings).GetProperties().Select(property => new Setting(property)),
    ];

    public string Flag => $"--{JsonNamingPolicy.KebabCaseLower.ConvertName(Property.Name)}";

    public string Key => JsonNamingPolicy.SnakeCaseLower.ConvertName(Property.Name);

    /// <summary>
    /// Name of the environment variable. The folder of data sets has the variable DIVCO_DATA, which all programs of the product use.
    /// </summary>
    public string Variable =>
        Property.Name == nameof(ServerSettings.Datasets)
            ? "DIVCO_DATA"
            : VariablePrefix + JsonNamingPolicy.SnakeCaseUpper.ConvertName(Property.Name);

    public string Description => Property.GetCustomAttribute<DescriptionAttribute>()!.Description;

    /// <summary>True for a flag without a value, such as --insecure. In a variable, the setting's value is true or false.</summary>
    public bool IsSwitch => Property.PropertyType == typeof(bool);

    /// <summary>True if only programs use the setting, so that the help leaves it out.</summary>
    public bool IsHidden => Property.GetCustomAttribute<BrowsableAttribute>() is { Browsable: false };

    /// <summary>True if the value must not be shown.</summary>
    public bool IsSecret => Property.GetCustomAttribute<PasswordPropertyTextAttribute>() is not null;

    /// <summary>The default, written as on the command line. Null if the setting has no default.</summary>
    public string? Default { get; } =
        Property.GetValue(new ServerSettings()) switch
        {
            null or bool => null,
            Enum word => $"{word}".ToLowerInvariant(),
            var value => $"{value}",
        };

    /// <summary>Says which values are allowed. Completes an error message that starts with the value.</summary>
    public string Allowed =>
        Property.GetCustomAttribute<ValidationAttribute>()?.ErrorMessage ?? "must be true or false";
}
