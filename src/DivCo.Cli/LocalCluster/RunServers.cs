using DivCo.Cli.Output;
using DivCo.Protocol;

namespace DivCo.Cli.LocalCluster;

/// <summary>The servers of a run on one machine, with their results folder. They may start during the checks, and leave no folder if those fail.</summary>
internal sealed class RunServers(string results, Action<string> log, CancellationToken cancel) : IAsyncDisposable
{
    private readonly CancellationTokenSource _abandon = CancellationTokenSource.CreateLinkedTokenSource(cancel);

    /// <summary>The folders that only exist because of these servers, the innermost first.</summary>
    private readonly List<string> _created = [];
    private ResultsFolder? _folder;
    private Task<ServerGroup>? _starting;
    private volatile bool _isAwaited;

    public bool HasBegun => _starting is not null;

    /// <summary>Locks the folder, and starts the servers without waiting for them.</summary>
    /// <exception cref="CommandException">The folder can't be written, or others use it.</exception>
    public async Task BeginAsync(Func<ResultsFolder, IReadOnlyList<LocalServerOptions>> plan)
    {
        var bookkeeping = new ResultsLayout(Path.GetFullPath(results)).Bookkeeping;
        for (var path = bookkeeping; !Path.Exists(path); path = Path.GetDirectoryName(path)!)
        {
            _created.Add(path);
        }

        _folder = new ResultsFolder(results);
        await LeftoverServers.WaitForExitAsync(
            _folder.Path,
            "submit the sweep to it with 'divco submit FILE', choose another folder",
            log,
            cancel
        );
        _starting = StartAsync(plan(_folder));
    }

    /// <summary>Waits until the servers are ready. From now on, their folder stays.</summary>
    /// <inheritdoc cref="ServerGroup.StartAsync" path="/exception"/>
    public async Task<(ServerGroup Servers, ResultsFolder Folder)> UseAsync()
    {
        _isAwaited = true;
        return (await _starting!, _folder!);
    }

    public async ValueTask DisposeAsync()
    {
        if (_starting is not null)
        {
            await _abandon.CancelAsync();
            await ((Task)_starting).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (_starting.IsCompletedSuccessfully)
            {
                await (await _starting).DisposeAsync();
            }

            if (!_isAwaited && _created.Count > 0)
            {
                RemoveCreated();
            }
        }

        _folder?.Dispose();
        _abandon.Dispose();
    }

    private async Task<ServerGroup> StartAsync(IReadOnlyList<LocalServerOptions> options)
    {
        var servers = await ServerGroup.StartAsync(options, log, _abandon.Token);
        if (!_isAwaited)
        {
            await WarmUpAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        return servers;

        // Both sides compile much code for their first calls. The answers don't matter.
        async Task WarmUpAsync()
        {
            using var connection = servers.Connect(_abandon.Token);
            await connection.ListDevices();
            await connection.ListSweeps();
            await connection.GetSweep("warm-up");
        }
    }

    private void RemoveCreated()
    {
        // Others may have begun to use the folder meanwhile.
        if (Directory.Exists(_folder!.Layout.KnownSweeps) || LeftoverServers.Exist(_folder.Path))
        {
            return;
        }

        try
        {
            var renamed = Path.Combine(_folder.Path, $"{Deletion.Prefix}{Guid.NewGuid():N}");
            Directory.Move(_created[0], renamed);
            _folder.Dispose(); // NFS can't delete an open file
            Deletion.Delete(new WorkingFolder(renamed));
            _created.ForEach(path => Deletion.Delete(new EmptyFolder(path)));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The step may have written its own files there.
        }
    }
}
