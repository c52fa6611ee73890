using System.Net;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Server;

/// <summary>
/// The records of a job's leader, as its other servers use them: for the membership table, the reminders and the version check. On a network file
/// system, these servers wouldn't see each other's writes in time. The calls go to the leader's exchange port, which requires the job's certificate.
/// </summary>
internal sealed class LeaderStore(Uri leader, ServerCertificates certificates, ILogger<LeaderStore> log)
    : IRecordStore,
        IDisposable
{
    private readonly HttpClient _client = new(
        new SocketsHttpHandler { UseProxy = false, SslOptions = certificates.ForExchange(log).Client() }
    )
    {
        BaseAddress = leader,
        DefaultRequestVersion = HttpVersion.Version20,
        Timeout = TimeSpan.FromSeconds(15),
    };

    /// <summary>Maps the leader's side of the calls. A table's name becomes part of a path, so it may only have letters.</summary>
    public static void Map(IEndpointRouteBuilder exchange)
    {
        var records = exchange.MapGroup("records/{table:alpha}");
        records.MapGet("", (string table, string key, IRecordStore store) => store.Read(new(table, key)));
        records.MapPut("", (string table, string key, FolderRecord next, IRecordStore store) =>
            store.TryWrite(new(table, key), next.Version - 1, next.Value)
        );
    }

    public Task<FolderRecord> Read(RecordKey key) => Call<FolderRecord>(_client.GetAsync(AddressOf(key)));

    public Task<bool> TryWrite(RecordKey key, long expected, byte[]? value) =>
        Call<bool>(_client.PutAsJsonAsync(AddressOf(key), new FolderRecord(expected + 1, value)));

    public void Dispose() => _client.Dispose();

    private static Uri AddressOf(RecordKey key) =>
        new($"records/{key.Table}?key={Uri.EscapeDataString(key.Key)}", UriKind.Relative);

    private async Task<T> Call<T>(Task<HttpResponseMessage> call)
        where T : struct
    {
        try
        {
            using var answer = await call;
            return await answer.EnsureSuccessStatusCode().Content.ReadFromJsonAsync<T>();
        }
        catch (Exception e) when (e is HttpRequestException or TaskCanceledException)
        {
            throw new IOException($"can't use the records of the job's leader at {leader}: {e.Message}", e);
        }
    }
}
