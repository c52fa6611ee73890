namespace DivCo.Cluster.Tests.Results;

/// <summary>One MLflow server for a class. The first test that needs it starts it, so the quick tests need no Python.</summary>
public sealed class SharedMlflow : IAsyncDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly Lazy<Task<PythonServer>> _server;

    public SharedMlflow() => _server = new(() => PythonServer.StartMlflow(_folder.Path));

    internal Task<PythonServer> Server => _server.Value;

    public async ValueTask DisposeAsync()
    {
        if (_server is { IsValueCreated: true, Value.IsCompletedSuccessfully: true })
        {
            (await Server).Dispose();
        }

        _folder.Dispose();
    }
}
