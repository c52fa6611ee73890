using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using Grpc.Core;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using StackExchange.Redis;

namespace DivCo.Cluster.Server;

/// <summary>
/// The state of a server that must wait during its start, because Redis lacks the records (the cluster's stored state) of its results folder. The
/// server doesn't join a cluster, because this Redis server may belong to another cluster. It answers every call with the reason, and continues to
/// start when the records are back. In a new cluster, gateways wait in the same way until a silo has created the records.
/// </summary>
internal static class LostRecords
{
    /// <summary>Short message for browsers that aren't logged in and for health checks. The log and the API give the details.</summary>
    public const string Short =
        "the records of this cluster are lost; for details, run 'divco list' or read the log of this server";

    /// <summary>Explains why a gateway waits although no records are lost.</summary>
    public const string NoSilo =
        "this gateway waits for the cluster's first silo, which creates the records in Redis; if silos are already running, start the gateway with their --redis and --cluster";

    private static readonly TimeSpan _period = TimeSpan.FromSeconds(1);

    /// <returns>False if the server was stopped while it waited.</returns>
    /// <exception cref="Storage.RedisException">The results folder can't be used.</exception>
    public static async Task<bool> WaitUntilPresent(
        RedisRecords records,
        ServerOptions options,
        ServerCertificates? certificates
    )
    {
        var isReadOnly = options.Role == ServerRole.Gateway;
        if (await records.TryOpen(isReadOnly))
        {
            return true;
        }

        await using var app = Build(records, options, certificates);
        await app.StartAsync();
        using var timer = new PeriodicTimer(_period);
        var logged = "";
        try
        {
            do
            {
                ClusterTelemetry.SetRecordsLost(records.Loss is not null);
                var reason = records.Loss ?? NoSilo;
                if (reason != logged)
                {
                    var level = records.Loss is null ? LogLevel.Information : LogLevel.Error;
                    app.Logger.Log(level, "This server can't start yet: {Reason}", reason);
                    logged = reason;
                }

                await timer.WaitForNextTickAsync(app.Lifetime.ApplicationStopping);
            } while (!await TryOpen(records, isReadOnly));
        }
        catch (OperationCanceledException)
        {
            await app.WaitForShutdownAsync();
            return false;
        }

        ClusterTelemetry.SetRecordsLost(false);
        app.Logger.LogWarning("The records are there; starting the server");
        await app.StopAsync();
        return true;
    }

    /// <summary>Returns whether an exception only means that Redis doesn't answer now.</summary>
    public static bool IsUnreachable(Exception e) =>
        e is RedisConnectionException or RedisTimeoutException or RedisServerException;

    private static async Task<bool> TryOpen(RedisRecords records, bool isReadOnly)
    {
        try
        {
            return await records.TryOpen(isReadOnly);
        }
        catch (Exception e) when (IsUnreachable(e))
        {
            return false;
        }
    }

    private static WebApplication Build(RedisRecords records, ServerOptions options, ServerCertificates? certificates)
    {
        var builder = WebApplication.CreateSlimBuilder(
            new WebApplicationOptions { ContentRootPath = AppContext.BaseDirectory }
        );
        builder.Logging.ClearProviders().AddServerConsole();
        builder.AddTelemetry(options);
        builder.WebHost.UseKestrelHttpsConfiguration();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            kestrel.AllowAlternateSchemes = true;
            kestrel.Listen(options.AdminListen, options.AdminPort, admin => admin.UseHttp1AndHttp2());
            if (options.Role != ServerRole.Silo)
            {
                kestrel.Listen(options.Listen, options.ApiPort, api => api.ServeApi(certificates));
            }
        });

        // The cluster's key may be among the lost records. Until the server starts, local clients get a temporary key.
        var key = new ClusterKey(ClusterKey.CreateToken());
        var startup = new StartupCheck();
        startup.MarkStarted(); // otherwise, the startup check fails and the process is restarted, which doesn't help
        builder.Services.AddSingleton(options).AddSingleton(key).AddSingleton(TimeProvider.System);
        builder.Services.AddSingleton(startup).AddSingleton(records);
        builder.Services.AddSingleton(new CertificatesInUse(certificates, options.Redis, TimeProvider.System));
        builder.Services.AddGrpc();
        builder.Services.AddHealth().AddCheck<RecordsHealth>("records", tags: [ServerEndpoints.Ready]);
        if (options.ParentPid is not null)
        {
            builder.Services.AddHostedService<ParentWatch>();
        }

        builder.Services.AddAccess(options);
        var app = builder.Build();
        app.MapWhen(
            call => call.Connection.LocalPort == options.AdminPort,
            admin => admin.UseRouting().UseEndpoints(endpoints => endpoints.MapAdmin(options))
        );
        if (options.Role != ServerRole.Silo)
        {
            var gate = app.Services.GetRequiredService<AccessGate>();
            app.MapWhen(
                call => call.Request.ContentType?.StartsWith("application/grpc", StringComparison.Ordinal) != true,
                pages => pages.Run(call => AnswerBrowser(call, records))
            );
            app.Use(gate.Authenticate);
            app.Run(call =>
            {
                var code = records.Loss is null ? StatusCode.Unavailable : StatusCode.FailedPrecondition;
                ApiErrors.Reject(call, code, records.Loss ?? NoSilo);
                return Task.CompletedTask;
            });
            if (key.SaveForClients(options.ApiPort) is { } reason)
            {
                app.Logger.LogWarning("'divco' cannot find this server's key automatically ({Reason})", reason);
            }
        }

        return app;
    }

    /// <summary>Answers a browser. The browser isn't logged in, so the answer contains no addresses or folders.</summary>
    private static Task AnswerBrowser(HttpContext call, RedisRecords records)
    {
        call.Response.StatusCode = StatusCodes.Status503ServiceUnavailable;
        return call.Response.WriteAsync($"This server isn't ready: {(records.Loss is null ? NoSilo : Short)}\n");
    }
}

/// <summary>
/// Healthy while Redis has the records of this cluster. If the records are lost, a silo is unhealthy. A gateway is only degraded: load balancers must
/// still reach it, so that it can tell users what happened.
/// </summary>
internal sealed class RecordsHealth(RedisRecords records, ServerOptions options) : IHealthCheck
{
    public Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    )
    {
        if (records.Loss is not null)
        {
            var status = options.Role == ServerRole.Gateway ? HealthStatus.Degraded : HealthStatus.Unhealthy;
            return Task.FromResult(new HealthCheckResult(status, LostRecords.Short));
        }

        return Task.FromResult(
            records.IsOpen ? HealthCheckResult.Healthy() : HealthCheckResult.Unhealthy(LostRecords.NoSilo)
        );
    }
}

/// <summary>
/// A service that notices if the records are lost while the server runs. The service logs the loss once. If an operator rebuilds the records, the
/// service restarts the server, because everything in the server's memory belongs to the lost records.
/// </summary>
internal sealed class RecordsWatch(RedisRecords records, TimeProvider time, ILogger<RecordsWatch> log)
    : BackgroundService
{
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(1);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        var isLogged = false;
        using var timer = new PeriodicTimer(_period, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            try
            {
                var finding = await records.Refresh();
                ClusterTelemetry.SetRecordsLost(records.Loss is not null);
                switch (finding)
                {
                    case RecordsFinding.Lost when !isLogged:
                        log.LogError("{Loss}", records.Loss);
                        isLogged = true;
                        break;
                    case RecordsFinding.Present when isLogged:
                        log.LogWarning("The records are back; decisions continue");
                        isLogged = false;
                        break;
                    case RecordsFinding.Rebuilt:
                        Supervisor.RequestRestart("the records were lost and rebuilt, so this server must reload them");
                        break;
                }
            }
            catch (Exception e) when (LostRecords.IsUnreachable(e) || e is Storage.RedisException)
            {
                // Until Redis answers, the server can't know whether the records are lost. Calls that need Redis report that Redis is unreachable.
            }
        }
    }
}
