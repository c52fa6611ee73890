using System.Runtime.InteropServices;
using DivCo.Children;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Supervision;
using DivCo.Cluster.Trials;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Microsoft.AspNetCore.Connections;

namespace DivCo.Cluster.Server;

/// <summary>The composition root: assembles a server process and runs it.</summary>
internal static class Server
{
    private const string CreatingServices = "creating its services";

    private static readonly TimeSpan _joinTimeout = TimeSpan.FromMinutes(1);

    /// <summary>Time that a starting server waits for Redis. The startup probe in Kubernetes allows five minutes.</summary>
    private static readonly TimeSpan _redisWait = TimeSpan.FromMinutes(4);

    /// <returns>
    /// The exit code: 0 after a stop that somebody has asked for, or 2 if the machine, the network or the storage can't be used. With exit code 2, a line on standard error
    /// gives the reason. 1 after any other error, which is printed with its stack trace. <see cref="ServerExitCode.OrderlyRestart"/>
    /// after a clean stop that asks for a new process, and <see cref="ServerExitCode.Restart"/> after any other stop.
    /// </returns>
    public static async Task<int> Run(ServerOptions options, StartProgress progress, CancellationToken cancellation)
    {
        try
        {
            var restart = await Serve(options, progress, cancellation);
            return cancellation.IsCancellationRequested ? 0 : restart.Finish();
        }
        catch (Exception e) when (FindEnvironmentError(e) is { } reason)
        {
            await Console.Error.WriteLineAsync(HiddenCharacters.Reveal($"divco: {reason}"), CancellationToken.None);
            return 2;
        }
        catch (Exception e)
        {
            await Console.Error.WriteLineAsync(HiddenCharacters.Escape($"divco: {e}"), CancellationToken.None);
            return 1;
        }
    }

    /// <returns>The object that knows whether the server has stopped for a restart.</returns>
    private static async Task<ServerRestart> Serve(
        ServerOptions options,
        StartProgress progress,
        CancellationToken cancellation
    )
    {
        // Until the host starts, nothing else handles SIGTERM, and the first process of a container would ignore it.
        using var earlyStop = PosixSignalRegistration.Create(PosixSignal.SIGTERM, _ => Supervisor.Exit(0));
        using var deadline = new ExitDeadline();
        new ResultsLayout(Path.GetFullPath(options.Settings.Results)).CheckLinks();
        ChildEnvironment.Configure(options.Settings.Python, options.PythonUser);
        using var certificates = options.Tls is { } files ? ServerCertificates.Load(files, TimeProvider.System) : null;
        progress.Begin($"opening the records in {DescribeStorage(options)}");
        var silo = options.Role == ServerRole.Gateway ? null : options.Name;
        await using var records = options.Redis is null
            ? null
            : new RedisRecords(options.Redis, options.Cluster, options.Results, silo);
        var warnings = records is null
            ? []
            : await RedisCheck.Wait(
                () => records.CheckServer(cancellation),
                _redisWait,
                reason => Console.Error.WriteLine($"divco: {reason}"),
                cancellation
            );

        // The records of a run are temporary, so no note must lead to them.
        if (options is { OpensRecords: true, Settings.Run: null })
        {
            RecordsFolder.Create(options.Records, options.Results);
        }

        // Without room for its records, the server would wait forever to join the cluster.
        if (
            options is { OpensRecords: true, Role: not ServerRole.Gateway }
            && !DiskRoom.Has(options.Records, DiskRoom.ForServer)
        )
        {
            throw new FolderStoreException(
                $"the disk of {options.Records} is full; free some space, for example with: divco delete SWEEP --results {ShellText.Quote(options.Results)}"
            );
        }

        if (records is not null && await records.Open() is { } loss)
        {
            warnings = [.. warnings, loss];
        }

        var key = await LoadKey(options, records);
        options = options with { Trust = await LoadTrust(options, records, key) };
        progress.Begin(CreatingServices);
        var loading = LoadLibTorch(options, progress);
        await using var app = Build(options, certificates, key, records, progress, deadline);
        await loading;
        progress.Begin("joining the cluster");
        var restart = app.Services.GetRequiredService<ServerRestart>();
        restart.WatchForStop(cancellation);
        earlyStop.Dispose();
        try
        {
            await Start(app, cancellation);
        }
        catch
        {
            await FailedStart.MarkDead(app.Services, app.Logger);
            throw;
        }

        if (options.Role != ServerRole.Gateway)
        {
            progress.Begin("announcing its devices");
            await app.Services.GetRequiredService<DeviceAnnouncer>().Announced.WaitAsync(_joinTimeout, cancellation);
        }
        else
        {
            await CheckClusterVersion(app, cancellation);
        }

        progress.Begin("saving its address and its key for clients");
        app.Services.GetRequiredService<StartupCheck>().MarkStarted();
        if (options.Role != ServerRole.Silo && key.SaveForClients(options.ApiPort, LocalKey.Folders()) is { } reason)
        {
            warnings =
            [
                .. warnings,
                $"'divco' cannot find this server's key, because it can't be saved ({reason}); fix that, or use --tokens and DIVCO_TOKEN",
            ];
        }

        ReadyFile.Write(options);
        progress.Dispose();
        LogStart(app.Logger, options, [.. warnings, .. WritableFolder.FindWarnings(options.Records)]);
        await HostEnd.Wait(app, cancellation);
        return restart;
    }

    private static async Task LoadLibTorch(ServerOptions options, StartProgress progress)
    {
        if (options is { Devices.Count: > 0, Simulation: null, WithoutLibtorch: null })
        {
            progress.Begin($"loading {TorchInstallation.Current}");
            await BuiltInHalf.LoadLibtorchAsync();
            progress.Begin(CreatingServices);
        }
    }

    /// <exception cref="ClusterRefusalException">A server of another machine or job has joined first.</exception>
    private static async Task Start(WebApplication app, CancellationToken cancellation)
    {
        var starting = app.StartAsync(cancellation);
        var refusal = app.Services.GetService<FolderMembershipTable>()?.Refusal ?? starting;
        var first = await Task.WhenAny(starting, refusal);
        await first;
    }

    /// <summary>
    /// Returns the secret key that the cluster's servers share. Servers with certificates and without a records folder don't need a shared key, so
    /// each of them creates its own.
    /// </summary>
    private static async Task<ClusterKey> LoadKey(ServerOptions options, RedisRecords? records) =>
        options switch
        {
            { OpensRecords: true } => ClusterKey.ForRecords(options.Records, LocalKey.Folders()),
            { Tls: null } when records is not null => new(
                await records.GetOrSet($"{options.Cluster}/{options.Cluster}/key", ClusterKey.CreateToken())
            ),
            _ => new(ClusterKey.CreateToken()),
        };

    private static async Task<Trust> LoadTrust(ServerOptions options, RedisRecords? records, ClusterKey key)
    {
        var isRun = options.Settings.AllowedModules is not null;
        var secret = options switch
        {
            _ when records is not null => await records.GetOrSet(
                $"{options.Cluster}/{options.Cluster}/trust",
                ClusterKey.CreateToken()
            ),

            // Each job has a new authority. Its machines may not share the user's home.
            { Job: not null, Tls: { } tls } => await File.ReadAllTextAsync(tls.Authority),
            _ when isRun => null,
            _ => key.Token,
        };
        return secret is null ? Trust.User : Trust.ForCluster(options.Layout, secret, addsForUser: isRun);
    }

    /// <summary>
    /// Checks that the cluster has this gateway's version. If the cluster doesn't answer yet, the readiness check compares the versions later.
    /// </summary>
    private static async Task CheckClusterVersion(WebApplication app, CancellationToken cancellation)
    {
        try
        {
            await GatewayHealth.CheckVersion(app.Services.GetRequiredService<IGrainFactory>(), cancellation);
        }
        catch (Exception e) when (e is OrleansException or TimeoutException)
        {
            app.Logger.LogWarning("The cluster does not answer yet: {Message}", e.Message);
        }
    }

    private static string DescribeStorage(ServerOptions options) =>
        options.OpensRecords ? options.Records : options.Leader?.ToString() ?? "Redis";

    private static void LogStart(ILogger log, ServerOptions options, IReadOnlyList<string> warnings)
    {
        log.LogInformation(
            "{Name} is up as {Role}: API {Api}, devices: {Count}, records in {Storage}, results in {Results}",
            options.Name,
            options.Role,
            options.Role == ServerRole.Silo ? "elsewhere" : options.ApiAddress,
            options.Devices.Count,
            DescribeStorage(options),
            options.Results
        );
        if (options.Simulation is { } simulation)
        {
            log.LogWarning(
                "The devices are simulated: no model is trained, and a step takes {Step} ms",
                simulation.Step.TotalMilliseconds
            );
        }

        if (options is { WithoutLibtorch: { } cause, Settings.PythonOnly: false })
        {
            log.LogWarning("This server only trains loops, and no built-in tasks: {Reason}", cause);
        }

        if (options.UnusedGpus is { } unused)
        {
            log.LogWarning("The GPUs of this machine aren't used: {Reason}", unused);
        }

        foreach (var warning in warnings)
        {
            log.LogWarning("{Warning}", warning);
        }

        if (options.IsInsecure)
        {
            log.LogWarning(
                "--insecure: anyone who can reach {Address} can control this cluster or read its traffic; use it only on a network that you trust",
                options.Listen
            );
        }
    }

    /// <summary>
    /// Returns the message of an error that the environment caused, even if the host
    /// wrapped the exception. Null for a bug, which is reported with its stack trace.
    /// </summary>
    private static string? FindEnvironmentError(Exception? e) =>
        e switch
        {
            null => null,
            IOException
            or UnauthorizedAccessException
            or AddressInUseException
            or RedisException
            or TlsException
            or ClusterRefusalException
            or TorchUnusableException => e.Message,
            _ when RedisOutage.FindCause(e) is { } cause => $"--redis: a call failed while the server started: {cause}",
            AggregateException many => many
                .InnerExceptions.Select(FindEnvironmentError)
                .FirstOrDefault(reason => reason is not null),
            _ => FindEnvironmentError(e.InnerException),
        };

    /// <param name="records">The cluster's records in Redis. Null if the records are in a folder.</param>
    private static WebApplication Build(
        ServerOptions options,
        ServerCertificates? certificates,
        ClusterKey key,
        RedisRecords? records,
        StartProgress progress,
        ExitDeadline deadline
    )
    {
        // The server has no settings files. Watching for them would need inotify, whose limit other programs may have used up.
        var builder = WebApplication.CreateSlimBuilder(
            new WebApplicationOptions
            {
                ContentRootPath = AppContext.BaseDirectory,
                Args = ["--hostBuilder:reloadConfigOnChange=false"],
            }
        );
        builder.Logging.ClearProviders().AddServerConsole();
        builder.AddTelemetry(options);
        builder.AddEndpoints(options, certificates);
        builder.Services.Configure<HostOptions>(host =>
            host.ShutdownTimeout = options.Role == ServerRole.Gateway ? ServerShutdown.Leave : ServerShutdown.Longest
        );
        builder.Services.AddSingleton(options);
        builder.Services.AddSingleton(key);
        builder.Services.AddSingleton(progress);
        builder.Services.AddSingleton(deadline);
        builder.Services.AddSingleton<ServerRestart>();
        builder.Services.AddSingleton(TimeProvider.System);
        builder.Services.AddSingleton(new CertificatesInUse(certificates, options.Redis, TimeProvider.System));
        builder.Services.AddHostedService<CertificateWatch>();
        builder.Services.AddSingleton<LoggedSweeps>();
        builder.Services.AddSingleton<TrialLogWriter>();
        builder.Services.AddSingleton<ILoggerProvider>(services => services.GetRequiredService<TrialLogWriter>());
        if (options.Settings.ParentPid is not null)
        {
            builder.Services.AddHostedService<ParentWatch>();
        }

        if (options.Role == ServerRole.Gateway)
        {
            builder.AddClient(options, certificates, key);
        }
        else
        {
            builder.AddSilo(options, certificates, key);
        }

        if (options.Role != ServerRole.Silo)
        {
            builder.AddApi(options);
        }

        if (records is not null)
        {
            builder.Services.AddSingleton(records).AddHostedService<LostRecords>();
            builder.Services.AddHealthChecks().AddCheck<LostRecords>("records", tags: [ServerEndpoints.Ready]);
        }

        var startup = new StartupCheck();
        builder.Services.AddSingleton(startup);
        builder.Logging.HideStartupErrors(() => startup.IsUp);
        var app = builder.Build();
        certificates?.Log = app.Logger;
        app.MapEndpoints(options, certificates);
        return app;
    }

    private static void AddSilo(
        this WebApplicationBuilder builder,
        ServerOptions options,
        ServerCertificates? certificates,
        ClusterKey key
    )
    {
        builder.Host.UseOrleans(silo =>
        {
            silo.AddClustering(
                new ClusteringOptions
                {
                    ClusterId = options.Cluster,
                    SiloName = options.Name,
                    IsControl = options.Job is null ? options.Devices.Count == 0 : options.IsLeader,
                    NeedsControl = options.Job is not null,
                    Listen = options.Listen,
                    Advertise = options.Advertise,
                    SiloPort = options.SiloPort,
                    GatewayPort = options.GatewayPort,
                }
            );
            _ = options.Redis is { } redis
                ? silo.AddRedisStorage(redis)
                : silo.AddFolderStorage(options.Records, options.Job);
            if (options.Leader is { } leader)
            {
                silo.Services.AddSingleton<IRecordStore>(services =>
                    ActivatorUtilities.CreateInstance<LeaderStore>(services, leader, certificates!)
                );
            }

            _ = certificates is null ? silo.UseKey(key) : silo.UseTls(certificates);
            silo.Services.AddPlacementDirector<DevicePlacement, DevicePlacementDirector>();
        });

        if (certificates is not null)
        {
            builder.Services.AddSingleton(services =>
                certificates.ForExchange(services.GetRequiredService<ILogger<ServerCertificates>>())
            );
        }
        else
        {
            builder.Services.AddSingleton(new ExchangeKey(key.Token));
        }

        builder.Services.AddGradientExchange();
        builder.Services.AddSingleton<LocalDevices>();
        builder.Services.AddSingleton<Func<LocalDevice, Device, TrainingSession>>(services =>
            (owner, device) =>
                ActivatorUtilities.CreateInstance<TrainingSession>(
                    services,
                    device,
                    CreateTrialFactory(services, owner, options.Simulation)
                )
        );
        builder.Services.AddSingleton<ActiveSilos>();
        builder.Services.AddSingleton<ResultsWatch>();
        builder.Services.AddHostedService(services => services.GetRequiredService<ResultsWatch>());
        builder.Services.AddSingleton<DeviceAnnouncer>();
        builder.Services.AddHostedService(services => services.GetRequiredService<DeviceAnnouncer>());
        builder.Services.AddHostedService<DrainOnShutdown>();
        if (options.Redis is not null)
        {
            builder.Services.AddHostedService<SweepCatchUp>();
        }

        if (options.Simulation is null)
        {
            builder.Services.AddHostedService<DeviceWatch>();
        }

        if (options is { IsShared: true, Settings.AllowCode: true, Devices.Count: > 0 })
        {
            builder.Services.AddSingleton<TrialSpaces>();
            builder.Services.AddHostedService(services => services.GetRequiredService<TrialSpaces>());
        }

        if (options.Settings.IdleMinutes is not null)
        {
            builder.Services.AddHostedService<IdleWatch>();
        }

        builder
            .Services.AddHealth()
            .AddCheck<SiloHealth>("member", tags: [ServerEndpoints.Ready])
            .AddCheck<CordonHealth>(CordonHealth.Name, tags: [ServerEndpoints.Ready]);
    }

    /// <summary>
    /// Returns the function that creates the trials of a device. Only this method distinguishes simulated devices from real ones.
    /// </summary>
    private static Func<WorkerTicket, WorkerTrial> CreateTrialFactory(
        IServiceProvider services,
        LocalDevice owner,
        Simulation? simulation
    ) =>
        ticket =>
            (simulation, ticket.Trial.HasModule) switch
            {
                (not null, _) => ActivatorUtilities.CreateInstance<SimulatedTrial>(services, ticket, simulation),
                (_, true) => ActivatorUtilities.CreateInstance<PythonTrial>(services, ticket, owner),
                _ => ActivatorUtilities.CreateInstance<BuiltInTrial>(services, ticket, owner.Compute!, owner),
            };

    /// <summary>Adds the Orleans client of a gateway. A gateway has no grains of its own, and calls the grains of the silos.</summary>
    private static void AddClient(
        this WebApplicationBuilder builder,
        ServerOptions options,
        ServerCertificates? certificates,
        ClusterKey key
    )
    {
        builder.Host.UseOrleansClient(client =>
        {
            client.AddClustering(options.Cluster);
            _ = options.Redis is { } redis
                ? client.UseRedisMembership(redis)
                : client.UseFolderClustering(options.Records);
            _ = certificates is null ? client.UseKey(key) : client.UseTls(certificates);
        });
        builder.Services.AddHealth().AddCheck<GatewayHealth>("cluster", tags: [ServerEndpoints.Ready]);
    }
}
