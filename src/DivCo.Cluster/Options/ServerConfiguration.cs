using System.ComponentModel;
using System.ComponentModel.DataAnnotations;
using System.Reflection;
using System.Text.Json;
using DivCo.Protocol;

namespace DivCo.Cluster.Options;

/// <summary>
/// The <see cref="ServerSettings"/>, combined from all sources. Values from the command line override the environment, which overrides the file,
/// which overrides the defaults. Collects all errors. Each error names the flag, the variable or the key in the file that the value came from.
/// </summary>
internal sealed class ServerConfiguration
{
    /// <summary>The variable that names the file with settings.</summary>
    public const string FileVariable = $"{Setting.VariablePrefix}CONFIG";

    private readonly string? _file;
    private readonly IConfigurationProvider[] _sources;
    private readonly List<string> _errors = [];

    /// <param name="typed">Values from the command line, by <see cref="Setting.Key"/>.</param>
    /// <param name="environment">The environment variables. An empty value counts as not set.</param>
    /// <param name="file">Path of the JSON file with settings. Null if the user named no file.</param>
    public ServerConfiguration(
        IEnumerable<KeyValuePair<string, string?>> typed,
        IReadOnlyDictionary<string, string?> environment,
        string? file
    )
    {
        _file = file;
        var root = new ConfigurationBuilder()
            .AddConfiguration(ReadFile())
            .AddInMemoryCollection(
                Setting
                    .All.Select(setting =>
                        KeyValuePair.Create(setting.Key, environment.GetValueOrDefault(setting.Variable))
                    )
                    .Where(entry => !string.IsNullOrEmpty(entry.Value))
            )
            .AddInMemoryCollection(typed)
            .Build();
        _sources = [.. root.Providers];
        _errors.AddRange(FindUnknownVariables(environment.Keys));

        // Convert each property separately, because the binder stops at the first value that it can't convert.
        foreach (var setting in Setting.All.Where(setting => root[setting.Key] is not null))
        {
            try
            {
                setting.Property.SetValue(Settings, root.GetSection(setting.Key).Get(setting.Property.PropertyType));
            }
            catch (InvalidOperationException)
            {
                AddError(setting.Property.Name, setting.Allowed);
            }
        }

        List<ValidationResult> broken = [];
        Validator.TryValidateObject(Settings, new ValidationContext(Settings), broken, validateAllProperties: true);
        broken.ForEach(rule => AddError(rule.MemberNames.First(), rule.ErrorMessage!));
    }

    public ServerSettings Settings { get; } = new();

    public IReadOnlyList<string> Errors => _errors;

    /// <summary>
    /// Adds an error about the value of a setting. The message begins with the origin of the value, for example <c>--api-port 99999</c>,
    /// <c>DIVCO_SERVER_API_PORT=99999</c> or <c>server.json: api_port 99999</c>.
    /// </summary>
    /// <param name="name">Name of the setting's property in <see cref="ServerSettings"/>.</param>
    public void AddError(string name, string reason)
    {
        var setting = Setting.All.Single(setting => setting.Property.Name == name);
        var (shown, origin) = Find(setting);
        _errors.Add(
            $"{(origin == "default" ? $"{setting.Flag} " : origin == setting.Variable ? $"{origin}=" : $"{origin} ")}{shown}: {reason}"
        );
    }

    /// <summary>Adds an error that isn't about the value of a single setting.</summary>
    public void AddError(string error) => _errors.Add(error);

    /// <summary>Returns a line for each setting: flag, value, origin. Secrets are masked.</summary>
    public string Print()
    {
        var rows = Setting.All.Select(setting => (setting.Flag, Found: Find(setting))).ToList();
        var (flags, values) = (rows.Max(row => row.Flag.Length), rows.Max(row => row.Found.Shown.Length));
        return string.Join(
            '\n',
            rows.Select(row => $"{row.Flag.PadRight(flags)}  {row.Found.Shown.PadRight(values)}  {row.Found.Origin}")
        );
    }

    private static IEnumerable<string> FindUnknownVariables(IEnumerable<string> variables) =>
        from variable in variables.Except([FileVariable, .. Setting.All.Select(setting => setting.Variable)])
        where variable.StartsWith(Setting.VariablePrefix, StringComparison.Ordinal)
        select DescribeUnknown(variable, variable[Setting.VariablePrefix.Length..], setting => setting.Variable);

    /// <param name="spell">Returns the name that a setting has in the source of the unknown key.</param>
    private static string DescribeUnknown(string shown, string key, Func<Setting, string> spell) =>
        NearestKey.Find(key, Setting.All.Select(setting => setting.Key)) is { } near
            ? $"{shown} is not a setting; did you mean {spell(Setting.All.Single(setting => setting.Key == near))}?"
            : $"{shown} is not a setting; 'divco serve --help' lists all settings";

    private (string Shown, string Origin) Find(Setting setting)
    {
        var text = setting.Default;
        var source = Array.FindLastIndex(_sources, source => source.TryGet(setting.Key, out text));
        var shown = (source < 0 ? setting.Default : text) switch
        {
            null => "(none)",
            _ when setting.IsSecret => "(secret)",
            "" => "''",
            var plain => plain,
        };
        return (
            shown,
            source switch
            {
                0 => $"{_file}: {setting.Key}",
                1 => setting.Variable,
                2 => setting.Flag,
                _ => "default",
            }
        );
    }

    private IConfiguration ReadFile()
    {
        if (_file is null)
        {
            return new ConfigurationBuilder().Build();
        }

        try
        {
            using var stream = File.OpenRead(_file);
            var root = new ConfigurationBuilder().AddJsonStream(stream).Build();
            foreach (var entry in root.GetChildren())
            {
                if (Setting.All.All(setting => setting.Key != entry.Key))
                {
                    _errors.Add(DescribeUnknown($"{_file}: {entry.Key}", entry.Key, setting => setting.Key));
                }
                else if (entry.Value is null)
                {
                    _errors.Add($"{_file}: {entry.Key} must be a string, a number, true or false");
                }
            }

            return root;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException or JsonException)
        {
            _errors.Add(
                $"--config {_file}: cannot be read ({e.Message}); it must be one JSON object, such as {{\"devices\": \"cpu:2\"}}"
            );
            return new ConfigurationBuilder().Build();
        }
    }
}

/// <summary>The names and the default of one property of <see cref="ServerSettings"/>.</summary>
internal sealed record Setting(PropertyInfo Property)
{
    public const string VariablePrefix = "DIVCO_SERVER_";

    public static readonly IReadOnlyList<Setting> All =
    [
        .. typeof(ServerSettings).GetProperties().Select(property => new Setting(property)),
    ];

    public string Flag => $"--{JsonNamingPolicy.KebabCaseLower.ConvertName(Property.Name)}";

    /// <summary>Key in a configuration file.</summary>
    public string Key => JsonNamingPolicy.SnakeCaseLower.ConvertName(Property.Name);

    /// <summary>
    /// Name of the environment variable. The folder of data sets has the variable DIVCO_DATA, which all programs of the product use.
    /// </summary>
    public string Variable =>
        Property.Name == nameof(ServerSettings.Datasets)
            ? "DIVCO_DATA"
            : VariablePrefix + JsonNamingPolicy.SnakeCaseUpper.ConvertName(Property.Name);

    public string Description => Property.GetCustomAttribute<DescriptionAttribute>()!.Description;

    /// <summary>True for a flag without a value, such as --insecure. In a file or a variable, the setting's value is true or false.</summary>
    public bool IsSwitch => Property.PropertyType == typeof(bool);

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
