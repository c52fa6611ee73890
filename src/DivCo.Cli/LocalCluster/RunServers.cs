using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.LocalCluster;

/// <summary>The servers of a run on one machine, with their results folder. They may start during the checks, and leave no folder if those fail.</summary>
internal sealed class RunServers(string results, Action<string> log, CancellationToken cancel) : IAsyncDisposable
{
    /// <summary>The folders that only exist because of these servers, the innermost first.</summary>
    private readonly List<string> _created = [];
    private CancellationTokenSource? _abandon;
    private ResultsFolder? _folder;
    private Task<ServerGroup>? _starting;
    private volatile bool _isAwaited;

    public bool HasBegun => _starting is not null;

    /// <summary>The results folder, which the first use creates.</summary>
    /// <exception cref="CommandException">The folder can't be written.</exception>
    public ResultsFolder Folder => _folder ??= CreateFolder();

    /// <summary>Starts servers without waiting for them, in place of any earlier ones. They train nothing until they get a request.</summary>
    public async Task BeginAsync(IReadOnlyList<LocalServerOptions> options)
    {
        await StopAsync();
        _abandon = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        _starting = StartAsync(options, _abandon.Token);
    }

    /// <summary>Waits until the servers are ready. From now on, their folder stays.</summary>
    /// <inheritdoc cref="ServerGroup.StartAsync" path="/exception"/>
    public Task<ServerGroup> UseAsync()
    {
        _isAwaited = true;
        return _starting!;
    }

    public async ValueTask DisposeAsync()
    {
        await StopAsync();
        _folder?.Dispose();
        if (_folder is not null && !_isAwaited && _created.Count > 0)
        {
            RemoveCreated(_folder.Layout);
        }
    }

    private ResultsFolder CreateFolder()
    {
        var bookkeeping = new ResultsLayout(Path.GetFullPath(results)).Bookkeeping;
        for (var path = bookkeeping; !Path.Exists(path); path = Path.GetDirectoryName(path)!)
        {
            _created.Add(path);
        }

        return new ResultsFolder(results, cancel);
    }

    private async Task StopAsync()
    {
        if (_starting is null)
        {
            return;
        }

        await _abandon!.CancelAsync();
        await ((Task)_starting).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (_starting.IsCompletedSuccessfully)
        {
            await (await _starting).DisposeAsync();
        }

        _abandon.Dispose();
    }

    private async Task<ServerGroup> StartAsync(IReadOnlyList<LocalServerOptions> options, CancellationToken abandon)
    {
        var servers = await ServerGroup.StartAsync(options, log, abandon);
        if (!_isAwaited)
        {
            await WarmUpAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        return servers;

        // Both sides compile much code for their first calls. The answers don't matter.
        async Task WarmUpAsync()
        {
            using var connection = servers.Connect(abandon);
            await connection.ListDevicesAsync(abandon);
            await connection.GetSweepAsync("warm-up", cancellationToken: abandon);
        }
    }

    private void RemoveCreated(ResultsLayout layout)
    {
        // Others may have begun to use the folder meanwhile.
        if (Path.Exists(layout.KnownSweeps) || Path.Exists(layout.Records) || Path.Exists(layout.RecordsNote))
        {
            return;
        }

        try
        {
            Deletion.Delete(new EmptyFolder(layout.Runs));
            var renamed = Path.Combine(layout.Root, $"{Deletion.Prefix}{Guid.NewGuid():N}");
            Directory.Move(_created[0], renamed);
            Deletion.Delete(new WorkingFolder(renamed));
            _created.ForEach(path => Deletion.Delete(new EmptyFolder(path)));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // Another run has begun, or the step has written its own files there.
        }
    }
}
