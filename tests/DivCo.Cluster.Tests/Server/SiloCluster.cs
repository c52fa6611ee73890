using System.Globalization;
using DivCo.Cluster.Server;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Orleans.Configuration;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Silo processes that share one storage, and an Orleans client of their cluster. The default storage is a temporary folder.</summary>
internal sealed class SiloCluster(StorageLocation? storage = null, string? certificates = null) : IAsyncDisposable
{
    private static readonly TimeSpan Deadline = TimeSpan.FromSeconds(60);
    private readonly TemporaryFolder _folder = new();
    private readonly List<ChildProcess> _silos = [];
    private IHost? _client;

    public string DataFolder => _folder.Path;

    private StorageLocation Storage => storage ?? new StorageLocation(_folder.Path);

    public IGrainFactory Grains => _client!.Services.GetRequiredService<IClusterClient>();

    /// <summary>Starts silo processes at the same time and waits until all of them serve.</summary>
    public Task<ChildProcess[]> Start(params string[] names) => Start(names, FreePorts.Take(2 * names.Length));

    public async Task<ChildProcess[]> Start(string[] names, int[] ports)
    {
        var started = names.Select((name, i) => Silo(name, ports[2 * i], ports[(2 * i) + 1])).ToArray();
        _silos.AddRange(started);
        foreach (var silo in started)
        {
            Assert.Equal("ready", await silo.ReadLine());
        }

        return started;
    }

    /// <summary>Starts a silo process without waiting for it.</summary>
    public ChildProcess Silo(string name, int siloPort, int gatewayPort, string version = "1.0.0") =>
        Silo(certificates, name, siloPort, gatewayPort, version);

    /// <summary>Starts a silo process that isn't disposed with the cluster. The caller must dispose it.</summary>
    /// <param name="identity">Folder with the silo's certificates. Null for a silo without TLS.</param>
    public ChildProcess StartOutsider(string? identity, string version = "1.0.0") =>
        Silo(identity, "stranger", FreePorts.Take(), FreePorts.Take(), version);

    /// <summary>Connects a new client to the silos listed in the storage.</summary>
    public Task Connect() => Connect(certificates);

    /// <param name="identity">Folder with the client's certificates. Null for a client without TLS.</param>
    /// <param name="timeout">Cancels the attempt. A refused client would retry for minutes.</param>
    public async Task Connect(string? identity, CancellationToken timeout = default)
    {
        await Disconnect();
        var builder = Host.CreateApplicationBuilder();
        builder.Logging.ClearProviders();
        builder.UseOrleansClient(client =>
        {
            client.Configure<ClusterOptions>(cluster =>
            {
                cluster.ClusterId = "divco";
                cluster.ServiceId = "divco";
            });
            client.Configure<ClientMessagingOptions>(messaging => messaging.ResponseTimeout = TimeSpan.FromSeconds(10));
            client.Configure<GatewayOptions>(gateways => gateways.GatewayListRefreshPeriod = TimeSpan.FromSeconds(1));
            Storage.AddTo(client);
            if (identity is not null)
            {
                client.UseTls(TestCertificates.Load(identity));
            }
        });
        _client = builder.Build();
        await _client.StartAsync(timeout).WaitAsync(timeout);
    }

    /// <summary>Returns a new counter on the given silo. Creates counters until one is placed there.</summary>
    public async Task<ICounterGrain> CreateCounterOn(string silo)
    {
        var created = await Eventually(
            async () =>
            {
                var counter = Grains.GetGrain<ICounterGrain>($"counter/{Guid.NewGuid():N}");
                return (Counter: counter, Silo: await counter.SiloName());
            },
            candidate => candidate.Silo == silo
        );
        return created.Counter;
    }

    /// <summary>Repeats a call until it returns the expected answer. Calls to a silo that just died may fail.</summary>
    public static async Task<T> Eventually<T>(Func<Task<T>> ask, Func<T, bool> wanted)
    {
        using var deadline = new CancellationTokenSource(Deadline);
        using var pause = new PeriodicTimer(TimeSpan.FromMilliseconds(50));
        object? last = null;
        while (true)
        {
            try
            {
                var answer = await ask().WaitAsync(deadline.Token);
                if (wanted(answer))
                {
                    return answer;
                }

                last = answer;
            }
            catch (Exception failed)
                when (failed is OrleansException or TimeoutException or Orleans.Runtime.ClientNotAvailableException)
            {
                last = failed;
            }
            catch (OperationCanceledException)
            {
                throw new TimeoutException($"No expected answer within {Deadline}; the last one was: {last}");
            }

            await pause.WaitForNextTickAsync(CancellationToken.None);
        }
    }

    public async ValueTask DisposeAsync()
    {
        await Disconnect();
        _silos.ForEach(silo => silo.Dispose());
        _folder.Dispose();
    }

    private ChildProcess Silo(string? identity, string name, int siloPort, int gatewayPort, string version) =>
        new([
            SiloProcess.Role,
            Storage.Word,
            name,
            siloPort.ToString(CultureInfo.InvariantCulture),
            gatewayPort.ToString(CultureInfo.InvariantCulture),
            version,
            .. identity is null ? (string[])[] : [identity],
        ]);

    private async Task Disconnect()
    {
        if (_client is not null)
        {
            await _client.StopAsync();
            _client.Dispose();
        }
    }
}
