using System.Net;
using DivCo.Board;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Collectives;
using Microsoft.AspNetCore.Diagnostics.HealthChecks;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace DivCo.Cluster.Server;

/// <summary>
/// The ports of a server and their endpoints. A request only reaches the endpoints of the port at which it arrived. The request's Host header doesn't
/// count, because a client can put anything into it.
/// </summary>
internal static class ServerEndpoints
{
    /// <summary>
    /// Tags of health checks. Live: the process answers. Startup: the server has started. Ready: the server can be used. The tags are also routes
    /// below /health and service names of gRPC health.
    /// </summary>
    public const string Live = "live",
        Startup = "startup",
        Ready = "ready";

    private static readonly string[] _states = [Live, Startup, Ready];

    private const int MaxConnections = 2000,
        MaxStreamsOfConnection = 100;
    private static readonly TimeSpan _pingDelay = TimeSpan.FromSeconds(20),
        _pingTimeout = TimeSpan.FromSeconds(20);

    public static void AddEndpoints(
        this WebApplicationBuilder builder,
        ServerOptions options,
        ServerCertificates? certificates
    )
    {
        builder.Services.AddGrpc(grpc => grpc.Interceptors.Add<MalformedRequests>());
        builder.Logging.AddDefaultLevel(MalformedRequests.LogOfGrpc, LogLevel.None);
        builder.Services.AddSingleton<ConnectionCloser>();
        builder.Services.AddHostedService(services => services.GetRequiredService<ConnectionCloser>());
        builder.WebHost.UseKestrelHttpsConfiguration();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            kestrel.ConfigureEndpointDefaults(listen =>
                listen.Use(listen.ApplicationServices.GetRequiredService<ConnectionCloser>().Track)
            );
            kestrel.Limits.MaxConcurrentConnections = MaxConnections;
            kestrel.Limits.Http2.MaxStreamsPerConnection = MaxStreamsOfConnection;
            kestrel.Limits.Http2.KeepAlivePingDelay = _pingDelay;
            kestrel.Limits.Http2.KeepAlivePingTimeout = _pingTimeout;
            if (options.Role != ServerRole.Silo)
            {
                kestrel.Listen(options.ApiListen, options.ApiPort, api =>
                    api.ServeApi(options.Job is null ? certificates : null)
                );
            }

            if (options.Role != ServerRole.Gateway)
            {
                kestrel.Listen(options.Listen, options.ExchangePort, exchange => exchange.ServeExchange(certificates));
            }

            kestrel.Listen(options.AdminListen, options.AdminPort, admin => admin.UseHttp1AndHttp2());

            // At the admin port, Kestrel expects HTTP/2 requests to have the scheme https, but clients send http. Accept both schemes.
            kestrel.AllowAlternateSchemes = true;
        });
    }

    /// <summary>Adds the services of the API, with authentication and rate limits.</summary>
    public static void AddApi(this WebApplicationBuilder builder, ServerOptions options)
    {
        if (options.Tokens is { } tokens)
        {
            builder.Services.AddSingleton(tokens).AddSingleton<CurrentTokens>().AddSingleton<QuotaAnnouncer>();
            builder.Services.AddHostedService(services => services.GetRequiredService<QuotaAnnouncer>());
        }

        var isOpen = !IPAddress.IsLoopback(options.ApiListen);
        builder.Services.AddSingleton<AccessLog>().AddSingleton<RateLimits>();
        builder.Services.AddSingleton(services => ActivatorUtilities.CreateInstance<AccessGate>(services, isOpen));
        builder.Services.AddSingleton(new UploadFolder(options.Results, TimeProvider.System));
        builder.Services.AddHostedService<UploadCleanup>();
        builder
            .Services.AddGrpc()
            .AddServiceOptions<SweepService>(Guard)
            .AddServiceOptions<CheckpointService>(Guard)
            .AddServiceOptions<ClusterService>(Guard)
            .AddServiceOptions<TransferService>(Guard);
        builder.Services.AddGrpcReflection();

        static void Guard<T>(Grpc.AspNetCore.Server.GrpcServiceOptions<T> service)
            where T : class
        {
            service.Interceptors.Add<AccessLog>();
            service.Interceptors.Add<TransientFailures>();
        }
    }

    public static void MapEndpoints(this WebApplication app, ServerOptions options, ServerCertificates? certificates)
    {
        if (options.Role != ServerRole.Silo)
        {
            app.UseBoard(options, certificates);
            var gate = app.Services.GetRequiredService<AccessGate>();
            app.MapPort(
                port => port == options.ApiPort,
                gate.Authenticate,
                api =>
                {
                    api.MapGrpcService<SweepService>();
                    api.MapGrpcService<CheckpointService>();
                    api.MapGrpcService<ClusterService>();
                    api.MapGrpcService<TransferService>();
                    api.MapGrpcReflectionService();
                    api.MapGrpcHealthChecksService();
                }
            );
        }

        if (options.Role != ServerRole.Gateway)
        {
            app.MapPort(
                port => port == options.ExchangePort,
                options.Tls is null ? app.Services.GetRequiredService<ClusterKey>().RequireKey : null,
                exchange =>
                {
                    exchange.MapGradientExchange();
                    if (options.IsLeader)
                    {
                        LeaderStore.Map(exchange);
                    }
                }
            );
        }

        app.MapPort(port => port == options.AdminPort, gate: null, admin => admin.MapAdmin(options));
    }

    /// <summary>Maps the endpoints of the admin port: health checks and metrics.</summary>
    public static void MapAdmin(this IEndpointRouteBuilder admin, ServerOptions options)
    {
        foreach (var state in _states)
        {
            admin.MapHealthChecks(
                $"/health/{state}",
                new HealthCheckOptions
                {
                    Predicate = check => check.Tags.Contains(state),
                    ResponseWriter = HealthText.Write,
                }
            );
        }

        admin.MapHealthChecks("/health", new HealthCheckOptions { ResponseWriter = HealthText.Write });
        admin.MapGrpcHealthChecksService();
        admin.MapTelemetry(options);
    }

    /// <summary>Adds the health checks that all roles share. Each role adds its own readiness check.</summary>
    public static IHealthChecksBuilder AddHealth(this IServiceCollection services)
    {
        services.AddSingleton<IHealthCheckPublisher, ReadinessPublisher>();
        services.Configure<HealthCheckPublisherOptions>(publisher => publisher.Period = ReadinessPublisher.Period);
        return services
            .AddGrpcHealthChecks(health =>
            {
                foreach (var state in _states)
                {
                    health.Services.Map(state, check => check.Tags.Contains(state));
                }
            })
            .AddCheck("process", () => HealthCheckResult.Healthy(), [Live])
            .AddCheck<StartupCheck>("startup", tags: [Startup]);
    }

    public static void ServeApi(this ListenOptions listen, ServerCertificates? certificates)
    {
        // Without TLS, this port must accept both HTTP/1.1 (browsers) and HTTP/2 (gRPC clients).
        if (certificates is null)
        {
            listen.UseHttp1AndHttp2();
            return;
        }

        var tls = new TlsHandshakeCallbackOptions { OnConnection = _ => new(certificates.ForApi()) };
        listen.UseLoggedTls("API", () => listen.UseHttps(tls));
    }

    private static void ServeExchange(this ListenOptions listen, ServerCertificates? certificates)
    {
        listen.Protocols = HttpProtocols.Http2;
        if (certificates is null)
        {
            return;
        }

        var log = listen.ApplicationServices.GetRequiredService<ILogger<ServerCertificates>>();
        var tls = new TlsHandshakeCallbackOptions
        {
            OnConnection = handshake =>
                new(certificates.ForInbound(reason => LogRefusal(handshake.Connection.RemoteEndPoint, reason))),
        };
        listen.UseLoggedTls("exchange", () => listen.UseHttps(tls));

        void LogRefusal(EndPoint? peer, string reason) =>
            log.LogWarning("The gradient exchange rejected the peer at {Peer}: {Reason}", peer, reason);
    }

    private static void MapPort(
        this WebApplication app,
        Predicate<int> isPort,
        Func<HttpContext, RequestDelegate, Task>? gate,
        Action<IEndpointRouteBuilder> map
    ) =>
        app.MapWhen(
            context => isPort(context.Connection.LocalPort),
            branch =>
                (gate is null ? branch : branch.Use(gate)).Use(MalformedRequests.Pass).UseRouting().UseEndpoints(map)
        );
}
