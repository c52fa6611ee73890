using System.Diagnostics.Metrics;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using DivCo.Collectives.Exchange;

namespace DivCo.Cluster.Server;

/// <summary>Metrics of the resources that this server needs: devices, disk space, valid certificates and Redis. Runs only if metrics are exported.</summary>
/// <param name="records">Null without Redis.</param>
/// <param name="redisConnection">Null without Redis, and in a gateway, which doesn't write to Redis.</param>
/// <param name="results">Null in a gateway.</param>
internal sealed class ServerMetrics(
    ServerOptions options,
    CertificatesInUse certificates,
    TimeProvider time,
    RedisRecords? records = null,
    RedisConnection? redisConnection = null,
    ResultsWatch? results = null
) : BackgroundService
{
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(10);

    private readonly Meter _meter = new(ClusterTelemetry.Name);
    private volatile IReadOnlyList<DiskSpace> _disks = [];
    private volatile RedisMemory? _redisMemory;

    public override void Dispose()
    {
        _meter.Dispose();
        base.Dispose();
    }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        CreateGauges();
        if (options.Role != ServerRole.Gateway)
        {
            ExchangeTelemetry.InitializeCounters();
            ClusterTelemetry.InitializeCounters();
        }

        // Each has its own loop. Otherwise, a network file system that hangs would block the others, or the collection of all metrics.
        await Task.WhenAll(
            Repeat(RenewLiveGauges, stoppingToken),
            Repeat(ReadRedis, stoppingToken),
            Repeat(ReadDisks, stoppingToken)
        );
    }

    private static Task RenewLiveGauges()
    {
        ClusterTelemetry.Live.Renew();
        return Task.CompletedTask;
    }

    private async Task ReadRedis() =>
        _redisMemory = redisConnection is null ? null : await RedisMemory.Read(redisConnection);

    private async Task ReadDisks() => _disks = await Task.Run(() => DiskSpace.Read(options.Results, options.Records));

    private async Task Repeat(Func<Task> work, CancellationToken stopping)
    {
        using var timer = new PeriodicTimer(_period, time);
        do
        {
            await work().WaitAsync(stopping);
        } while (await timer.WaitForNextTickAsync(stopping));
    }

    private void CreateGauges()
    {
        _meter.CreateObservableGauge(
            "divco.server.devices",
            () => options.Devices.Count,
            "{device}",
            "Devices that this server has found"
        );
        _meter.CreateObservableGauge(
            "divco.folder.hanging",
            () => results?.Hangs == true ? 1 : 0,
            null,
            "1 if the server has cordoned itself, because its results folder hangs; 0 if not"
        );
        _meter.CreateObservableGauge(
            "divco.disk.free",
            () => _disks.Select(disk => new Measurement<long>(disk.FreeBytes, Folder(disk))),
            "By",
            "Space that this server can still use on the disk of its results or records folder"
        );
        _meter.CreateObservableGauge(
            "divco.disk.size",
            () => _disks.Select(disk => new Measurement<long>(disk.TotalBytes, Folder(disk))),
            "By",
            "Size of the disk with its results or records folder"
        );
        _meter.CreateObservableGauge(
            "divco.certificate.expiry",
            () => Certificates(certificate => certificate.Until.ToUnixTimeSeconds()),
            "s",
            "Unix time at which a certificate of this server expires"
        );
        _meter.CreateObservableGauge(
            "divco.certificate.lifetime",
            () => Certificates(certificate => (long)(certificate.Until - certificate.From).TotalSeconds),
            "s",
            "Time from the beginning to the end of the certificate's validity"
        );
        if (records is not null && redisConnection is not null)
        {
            _meter.CreateObservableGauge(
                "divco.redis.up",
                () => records.Outage is null ? 1 : 0,
                null,
                "1 if this server can write to its Redis, 0 if not"
            );
            _meter.CreateObservableGauge(
                "divco.redis.memory.used",
                () => MeasureRedis(memory => memory.UsedBytes),
                "By",
                "Memory that Redis uses"
            );
            _meter.CreateObservableGauge(
                "divco.redis.memory.limit",
                () => MeasureRedis(memory => memory.LimitBytes),
                "By",
                "The setting maxmemory of Redis, or else the memory of its machine"
            );
        }
    }

    private IEnumerable<Measurement<long>> MeasureRedis(Func<RedisMemory, long> value) =>
        _redisMemory is { } memory ? [new(value(memory))] : [];

    private IEnumerable<Measurement<long>> Certificates(Func<CertificateExpiry, long> value) =>
        certificates
            .List()
            .Select(certificate => new Measurement<long>(
                value(certificate),
                new KeyValuePair<string, object?>("divco.certificate", certificate.Name)
            ));

    private static KeyValuePair<string, object?> Folder(DiskSpace disk) => new("divco.folder", disk.Folder);
}

/// <summary>Space on the disk of one of the server's folders.</summary>
/// <param name="Folder">The server's folder on this disk: <c>results</c> or <c>records</c>.</param>
internal sealed record DiskSpace(string Folder, long FreeBytes, long TotalBytes)
{
    /// <summary>
    /// Reads the disk space of the server's folders. Leaves out a records folder inside the results folder, because it's on the same disk.
    /// </summary>
    /// <param name="records">Empty if the records are in Redis.</param>
    public static IReadOnlyList<DiskSpace> Read(string results, string records)
    {
        var isSeparate =
            records != ""
            && !records.StartsWith(Path.TrimEndingDirectorySeparator(results) + '/', StringComparison.Ordinal);
        return [.. ReadFolder("results", results), .. isSeparate ? ReadFolder("records", records) : []];
    }

    private static IEnumerable<DiskSpace> ReadFolder(string folder, string path)
    {
        try
        {
            var disk = new DriveInfo(path);
            return [new DiskSpace(folder, disk.AvailableFreeSpace, disk.TotalSize)];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The folder is gone or unreachable. Trials that need the folder report the problem.
            return [];
        }
    }
}
