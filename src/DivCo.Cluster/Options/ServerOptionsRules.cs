using DivCo.Cluster.Storage;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cluster.Options;

/// <summary>The rules that check settings against each other and against the machine. They add their errors to the configuration.</summary>
internal static class ServerOptionsRules
{
    /// <summary>Checks the settings, chooses free ports and returns the resolved options.</summary>
    /// <param name="isForHere">
    /// False if the settings are only printed, because they may be meant for another machine, for example one with GPUs.
    /// </param>
    /// <returns>Null if the configuration has errors.</returns>
    public static ServerOptions? Resolve(ServerConfiguration configuration, bool isForHere = true)
    {
        var settings = configuration.Settings;
        var redis = RedisOf(configuration);
        var tls = settings.Tls is { } certificates ? TlsFiles.InFolder(certificates) : null;
        var tokens = TokensOf(configuration);
        var addresses = ListenAddresses.Resolve(
            configuration,
            isSecure: tls is not null
                && (tokens is not null || settings.Role == ServerRole.Silo || settings.Job is not null)
        );
        var ports = ServerPorts.Choose(configuration, addresses);
        var withoutLibtorch = isForHere ? ExplainWithoutLibtorch(settings) : null;
        var (devices, unusedGpus) =
            settings.Role == ServerRole.Gateway ? ([], null) : DevicesOf(configuration, isForHere, withoutLibtorch);
        var simulation = Simulation.Read(configuration);
        Func<string, string> own = simulation is null ? folder => folder : Simulation.FolderIn;
        var results =
            settings.Role == ServerRole.Gateway
                ? WritableFolder.Create(configuration, nameof(settings.Results), own(settings.Results))
                : WritableFolder.CreateWritable(configuration, nameof(settings.Results), own(settings.Results));
        var options = new ServerOptions
        {
            Settings = settings,
            Role = settings.Role,
            Name = settings.Name,
            Cluster = settings.Cluster + (simulation is null ? "" : $"-{Simulation.Name}"),
            Records = redis is null && settings.Leader is null ? RecordsOf(configuration, own, results) : "",
            Redis = redis,
            Job = settings.Job,
            Leader = Uri.TryCreate(settings.Leader, UriKind.Absolute, out var leader) ? leader : null,
            Results = results,
            Devices = devices,
            UnusedGpus = unusedGpus,
            WithoutLibtorch = withoutLibtorch,
            Simulation = simulation,
            Listen = addresses.Listen,
            Advertise = addresses.Advertise,
            AdminListen = addresses.AdminListen,
            ApiPort = ports[nameof(settings.ApiPort)],
            ExchangePort = ports[nameof(settings.ExchangePort)],
            AdminPort = ports[nameof(settings.AdminPort)],
            SiloPort = ports[nameof(settings.SiloPort)],
            GatewayPort = ports[nameof(settings.GatewayPort)],
            Tls = tls,
            Tokens = tokens,
            StopAfterStep = settings.StopAfterStep,
            DataRoot = settings.Datasets,
            UploadBytes = (long)(settings.UploadGigabytes * 1e9),
        };
        if (isForHere && options is { Settings.IdleMinutes: not null, Devices.Count: 0 })
        {
            configuration.AddError(nameof(settings.IdleMinutes), "requires a silo with devices");
        }

        if (options is { Job: not null } and ({ Tls: null } or { Redis: not null } or { Role: ServerRole.Gateway }))
        {
            configuration.AddError(nameof(settings.Job), "requires --tls, no --redis, and --role all or silo");
        }

        if (settings.Leader is not null && options is not { Job: not null, Leader.Scheme: "https" })
        {
            configuration.AddError(nameof(settings.Leader), "must start with https://, and requires --job");
        }

        if (settings.ReadyFile is { } ready)
        {
            WritableFolder.CreateWritable(
                configuration,
                nameof(settings.ReadyFile),
                ready == "" ? "" : Path.GetDirectoryName(Path.GetFullPath(ready))!
            );
        }

        if (options.Devices.Count > 0 && settings.Python is { } python && IsMissingProgram(python))
        {
            configuration.AddError(
                nameof(settings.Python),
                "there is no such file; name the program, such as /opt/training/bin/python"
            );
        }

        options = options with { PythonUser = isForHere ? ChildUserRules.Resolve(configuration, options) : null };
        return configuration.Errors.Count > 0 ? null : options;
    }

    /// <summary>Returns true for a path without a file. A bare name is looked up on the PATH when a child starts.</summary>
    private static bool IsMissingProgram(string name) =>
        name.Contains('/', StringComparison.Ordinal) && !File.Exists(name);

    /// <summary>Returns the folder of the records: the folder that the user chose, or the one that belongs to the results folder.</summary>
    private static string RecordsOf(ServerConfiguration configuration, Func<string, string> own, string results)
    {
        if (configuration.Settings.Records is { } named)
        {
            return WritableFolder.CreateWritable(
                configuration,
                nameof(ServerSettings.Records),
                own(named),
                isPrivate: true
            );
        }

        try
        {
            var chosen = results == "" ? "" : RecordsFolder.Choose(results, PrivateFolder.UserData);
            if (WritableFolder.FindOtherOwner(chosen) is { } problem)
            {
                configuration.AddError(nameof(ServerSettings.Results), problem);
                return "";
            }

            return Directory.Exists(chosen)
                ? WritableFolder.CreateWritable(configuration, nameof(ServerSettings.Records), chosen, isPrivate: true)
                : chosen;
        }
        catch (FolderStoreException refusal)
        {
            configuration.AddError(refusal.Message);
            return "";
        }
    }

    private static RedisSettings? RedisOf(ServerConfiguration configuration)
    {
        var settings = configuration.Settings;
        if (string.IsNullOrEmpty(settings.Redis))
        {
            configuration.RefuseGiven(
                "requires --redis",
                nameof(settings.RedisUser),
                nameof(settings.RedisPasswordFile),
                nameof(settings.RedisCa)
            );
            return null;
        }

        var redis = new RedisSettings(settings.Redis, settings.RedisUser, settings.RedisPasswordFile, settings.RedisCa);
        try
        {
            redis.ToConfiguration();
        }
        catch (RedisException e)
        {
            configuration.AddError(e.Message);
        }

        return redis;
    }

    private static TokenFile? TokensOf(ServerConfiguration configuration)
    {
        if (configuration.Settings.Tokens is not { } file)
        {
            return null;
        }

        try
        {
            var (tokens, wrong) = TokenFile.Parse(file, File.ReadAllLines(file));
            wrong.ToList().ForEach(configuration.AddError);
            return tokens;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            configuration.AddError(
                nameof(ServerSettings.Tokens),
                $"cannot be read ({e.Message}); 'divco token' creates a token file"
            );
            return null;
        }
    }

    /// <inheritdoc cref="ServerOptions.WithoutLibtorch"/>
    private static string? ExplainWithoutLibtorch(ServerSettings settings)
    {
        var choice = DeviceChoice.ParseForServer(settings.Devices);
        if (
            settings.Role == ServerRole.Gateway
            || choice is null or { IsSimulated: true } or { IsDefinite: true, Count: 0 }
        )
        {
            return null;
        }

        if (settings.PythonOnly)
        {
            return "it was started with --python-only; start it without this option";
        }

        // A user who has named a libtorch wants it, so an error in that name ends the server.
        return TorchInstallation.IsNamed ? null : TorchInstallation.FindProblem();
    }

    private static (IReadOnlyList<DeviceSlot> Devices, string? UnusedGpus) DevicesOf(
        ServerConfiguration configuration,
        bool isForHere,
        string? withoutLibtorch
    )
    {
        var runtime = withoutLibtorch is null ? TrialRuntime.Libtorch : TrialRuntime.Python;
        if (DeviceChoice.ParseForServer(configuration.Settings.Devices) is not { } choice)
        {
            configuration.AddError(nameof(ServerSettings.Devices), DeviceChoice.AllowedForServers);
            return ([], null);
        }

        var (devices, unused, error) = isForHere ? TrainingHalf.Of(runtime).FindDevices(choice) : new FoundDevices([]);
        if (error is not null)
        {
            configuration.AddError(nameof(ServerSettings.Devices), error);
        }

        var hasGpusForSteps = unused is not null && withoutLibtorch is null && GpuDriver.Start([]).Missing is null;
        return (devices, hasGpusForSteps ? $"{unused}; your own loops can use them with --python-only" : unused);
    }
}
