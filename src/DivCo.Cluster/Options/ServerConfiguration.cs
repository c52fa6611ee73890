using System.ComponentModel;
using System.ComponentModel.DataAnnotations;
using DivCo.Formats;

namespace DivCo.Cluster.Options;

/// <summary>
/// The <see cref="ServerSettings"/>, combined from all sources. Values from the command line override the environment, which overrides the
/// defaults. Collects all errors. Each error names the flag or the variable that the value came from.
/// </summary>
internal sealed class ServerConfiguration
{
    private readonly Dictionary<string, string?> _typed;
    private readonly IReadOnlyDictionary<string, string?> _environment;
    private readonly List<string> _errors = [];

    /// <param name="typed">Values from the command line, by <see cref="Setting.Key"/>.</param>
    /// <param name="environment">The environment variables. An empty value counts as not set.</param>
    public ServerConfiguration(
        IEnumerable<KeyValuePair<string, string?>> typed,
        IReadOnlyDictionary<string, string?> environment
    )
    {
        _typed = typed.ToDictionary();
        _environment = environment;
        _errors.AddRange(FindUnknownVariables(environment.Keys));
        foreach (var setting in Setting.All.Where(setting => Find(setting).Origin != "default"))
        {
            try
            {
                var converter = TypeDescriptor.GetConverter(setting.Property.PropertyType);
                setting.Property.SetValue(Settings, converter.ConvertFromInvariantString(Find(setting).Text!));
            }
            catch (Exception e) when (e is ArgumentException or FormatException)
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

    /// <summary>Adds an error about the value of a setting. It begins like <c>--api-port 99999</c> or <c>DIVCO_SERVER_API_PORT=99999</c>.</summary>
    /// <param name="name">Name of the setting's property in <see cref="ServerSettings"/>.</param>
    public void AddError(string name, string reason)
    {
        var setting = Setting.All.Single(setting => setting.Property.Name == name);
        var start = Find(setting).Origin == setting.Variable ? $"{setting.Variable}=" : $"{setting.Flag} ";
        _errors.Add($"{start}{Show(setting)}: {reason}");
    }

    /// <summary>Adds the same error for each of these settings that the user has given.</summary>
    public void RefuseGiven(string reason, params string[] names)
    {
        foreach (
            var setting in Setting.All.Where(one => names.Contains(one.Property.Name) && Find(one).Origin != "default")
        )
        {
            AddError(setting.Property.Name, reason);
        }
    }

    /// <summary>Adds an error that isn't about the value of a single setting.</summary>
    public void AddError(string error) => _errors.Add(error);

    /// <summary>Returns a line for each setting: flag, value, origin. Secrets are masked.</summary>
    public string Print()
    {
        var flags = Setting.All.Max(one => one.Flag.Length);
        var values = Setting.All.Max(one => Show(one).Length);
        var rows = Setting.All.Select(one =>
            $"{one.Flag.PadRight(flags)}  {Show(one).PadRight(values)}  {Find(one).Origin}"
        );
        return string.Join('\n', rows);
    }

    private static IEnumerable<string> FindUnknownVariables(IEnumerable<string> variables) =>
        from variable in variables.Except(Setting.All.Select(setting => setting.Variable))
        where variable.StartsWith(Setting.VariablePrefix, StringComparison.Ordinal)
        let key = NearestKey.Find(variable[Setting.VariablePrefix.Length..], Setting.All.Select(setting => setting.Key))
        let meant = Setting.All.FirstOrDefault(setting => setting.Key == key)?.Variable
        select $"{variable} is not a setting; {(meant is null ? "'divco serve --help' lists all settings" : $"did you mean {meant}?")}";

    private (string? Text, string Origin) Find(Setting setting)
    {
        if (_typed.GetValueOrDefault(setting.Key) is { } typed)
        {
            return (typed, setting.Flag);
        }

        return _environment.GetValueOrDefault(setting.Variable) is { Length: > 0 } set
            ? (set, setting.Variable)
            : (setting.Default, "default");
    }

    private string Show(Setting setting) =>
        Find(setting).Text switch
        {
            null => "(none)",
            _ when setting.IsSecret => "(secret)",
            "" => "''",
            var plain => plain,
        };
}
