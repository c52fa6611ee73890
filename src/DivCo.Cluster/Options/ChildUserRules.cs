using System.Globalization;
using DivCo.Children;
using DivCo.Formats;

namespace DivCo.Cluster.Options;

/// <summary>The rules for <c>--python-user</c>. A server refuses to start if that user could take it over, because the option promises otherwise.</summary>
internal static class ChildUserRules
{
    private const string Option = nameof(ServerSettings.PythonUser);

    /// <summary>Linux's CAP_KILL, CAP_SETGID and CAP_SETUID.</summary>
    private const ulong NeededCapabilities = (1 << 5) | (1 << 6) | (1 << 7);

    /// <summary>Returns the account of <c>--python-user</c>, and adds its problems to the configuration. Null without that option.</summary>
    public static ChildUser? Resolve(ServerConfiguration configuration, ServerOptions options)
    {
        if (options.Settings.PythonUser is not { } name)
        {
            return null;
        }

        var user = ChildUser.Find(name);
        var problems = FindAccountProblem(user, name) is { } problem ? [problem] : FindLeaks(user!, options);
        foreach (var reason in problems)
        {
            configuration.AddError(Option, reason);
        }

        return user;
    }

    private static string? FindAccountProblem(ChildUser? user, string name)
    {
        if (user is null)
        {
            return $"this machine has no such user; create one: useradd --system --create-home {ShellText.Quote(name)}";
        }

        if (user.Id == 0 || user.Id == PrivateFolder.UserId())
        {
            return "must be neither root nor the server's own user; create a user that only runs users' code";
        }

        if ((ReadCapabilities() & NeededCapabilities) != NeededCapabilities)
        {
            return "this server may not start or kill processes of another user; "
                + "give it AmbientCapabilities=CAP_SETUID CAP_SETGID CAP_KILL in its systemd unit, or start it as root";
        }

        return user.FindStartProblem() is { } error
            ? $"can't start a process as this user ({error}); this needs setpriv from util-linux"
            : null;
    }

    private static IEnumerable<string> FindLeaks(ChildUser user, ServerOptions options)
    {
        var settings = options.Settings;
        string?[] secrets = [options.Tls?.Key, options.Tls?.ApiKey, settings.Tokens, settings.RedisPasswordFile];
        string?[] folders = [settings.Tls, options.Records, options.Results, AppContext.BaseDirectory];
        foreach (var path in Given([.. secrets, options.Records]).Where(user.CanRead))
        {
            yield return $"this user can read {path}; to prevent that, run: chmod go= {ShellText.Quote(path)}";
        }

        foreach (var path in Given([.. secrets, .. folders]).Where(user.CanWrite))
        {
            yield return $"this user can change {path}; to prevent that, run: chmod go-w {ShellText.Quote(path)}";
        }

        if (!user.CanRead(ChildEnvironment.PackageFolder))
        {
            yield return $"this user can't read {ChildEnvironment.PackageFolder}; install divco in a folder that all users can read";
        }

        if (settings.Insecure)
        {
            yield return "with --insecure, a user's code could control the cluster; remove that option";
        }

        // Every user can read a command line, and anybody who gets into Redis can change the records.
        if (options.Redis is { PasswordFile: null })
        {
            yield return "a user's code could connect to Redis; give Redis a password, and name it with --redis-password-file";
        }

        static IEnumerable<string> Given(string?[] paths) => paths.OfType<string>().Where(path => path != "");
    }

    private static ulong ReadCapabilities()
    {
        const string Effective = "CapEff:";
        var line = File.ReadLines("/proc/self/status")
            .First(one => one.StartsWith(Effective, StringComparison.Ordinal));
        return ulong.Parse(line.AsSpan(Effective.Length), NumberStyles.HexNumber, CultureInfo.InvariantCulture);
    }
}
