namespace DivCo.EndToEnd.Tests;

/// <summary>
/// Servers for all tests of a class that neither end them nor need other options. A test must leave no sweep running, and mustn't rely on being
/// their first.
/// </summary>
public sealed class SharedServers : IAsyncDisposable
{
    private Scenario? _host;

    public ValueTask DisposeAsync() => _host?.DisposeAsync() ?? default;

    /// <summary>Returns a scenario with its own folder and commands, and at least this many servers with two devices each.</summary>
    internal async Task<Scenario> Join(int servers = 1)
    {
        _host ??= new();
        while (_host.Servers.Count < servers)
        {
            await _host.Server($"shared-{_host.Servers.Count}", devices: 2);
        }

        return new() { Host = _host };
    }
}
