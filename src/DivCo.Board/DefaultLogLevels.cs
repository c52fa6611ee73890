namespace DivCo.Board;

/// <summary>Log levels that give way to .NET's configuration, such as <c>Logging__LogLevel__Orleans=Information</c>.</summary>
public static class DefaultLogLevels
{
    /// <summary>
    /// Hides a category's entries below a level, unless the configuration has a level for this category or for one above it. The configuration's
    /// <c>Default</c> can only hide more. The levels of a single provider always come first, as everywhere in .NET.
    /// </summary>
    /// <param name="isShown">Returns false while all entries are hidden. Null if that never happens.</param>
    public static ILoggingBuilder AddDefaultLevel(
        this ILoggingBuilder logging,
        string category,
        LogLevel level,
        Func<bool>? isShown = null
    )
    {
        logging.Services.AddOptions<LoggerFilterOptions>().Configure<IConfiguration>(AddRule);
        return logging;

        void AddRule(LoggerFilterOptions filters, IConfiguration configuration)
        {
            var levels = configuration.GetSection("Logging:LogLevel");
            if (levels.GetChildren().Any(setting => Covers(setting, category)))
            {
                return;
            }

            var general = levels.GetValue<LogLevel?>("Default") ?? level;
            var least = general > level ? general : level;
            filters.Rules.Add(new(providerName: null, category, least, (_, _, _) => isShown?.Invoke() ?? true));
        }
    }

    /// <summary>Returns an error for each level that .NET doesn't know. .NET itself would fail with a stack trace that names no setting.</summary>
    public static IEnumerable<string> FindUnknownLevels(IConfiguration configuration) =>
        from setting in configuration.GetSection("Logging").AsEnumerable()
        where setting.Key.Contains(":LogLevel:", StringComparison.OrdinalIgnoreCase)
        where !string.IsNullOrEmpty(setting.Value) && !Enum.TryParse<LogLevel>(setting.Value, ignoreCase: true, out _)
        let variable = setting.Key.Replace(":", "__", StringComparison.Ordinal)
        select $"{variable}={setting.Value}: is not a log level; use one of {string.Join(", ", Enum.GetNames<LogLevel>())}";

    /// <summary>Matches like .NET: by the start of the category, or with a star for any text.</summary>
    private static bool Covers(IConfigurationSection setting, string category)
    {
        var parts = setting.Key.Split('*', 2);
        return !string.IsNullOrEmpty(setting.Value)
            && category.StartsWith(parts[0], StringComparison.OrdinalIgnoreCase)
            && category.EndsWith(parts.ElementAtOrDefault(1) ?? "", StringComparison.OrdinalIgnoreCase);
    }
}
