using System.Collections.Concurrent;
using System.Diagnostics;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Platform;
using Grpc.Core;

namespace DivCo.Cli.LocalCluster;

/// <summary>The servers of a <c>divco run</c>. They start and stop together. If one of them crashes, it's restarted.</summary>
internal sealed class ServerGroup : IAsyncDisposable
{
    /// <summary>Time limit for stopping a sweep. Its trials first finish the current step and save a checkpoint.</summary>
    public static readonly TimeSpan StopTimeout = TimeSpan.FromMinutes(2);

    /// <summary>A task of a job counts as gone if it has been silent for this long.</summary>
    public static readonly TimeSpan OutageTimeout = TimeSpan.FromMinutes(1);

    /// <summary>A command fails if no server has answered for this long. A restart may have to wait for tests of GPUs, or for the file system.</summary>
    private static readonly TimeSpan _restartTimeout = TimeSpan.FromHours(1);

    private readonly CancellationTokenSource _stopping = new();
    private readonly CancellationTokenSource _gaveUp = new();
    private readonly ConcurrentDictionary<string, Uri> _addresses = [];
    private readonly List<Task> _supervisors = [];
    private readonly Action<string> _log;
    private readonly CancellationToken _interrupted;
    private int _crashes;

    private ServerGroup(Action<string> log, CancellationToken interrupted)
    {
        _log = log;
        _interrupted = interrupted;
    }

    /// <summary>API addresses of the running servers, ordered by server name.</summary>
    public IReadOnlyList<Uri> Addresses =>
        [.. _addresses.OrderBy(entry => entry.Key, StringComparer.Ordinal).Select(entry => entry.Value)];

    /// <summary>Cancelled when a server has ended and isn't restarted. <see cref="Failure"/> contains the reason.</summary>
    public CancellationToken GaveUp => _gaveUp.Token;

    public ServerEndedException? Failure { get; private set; }

    /// <summary>Counts how often a server has crashed and was restarted.</summary>
    public int Crashes => Volatile.Read(ref _crashes);

    /// <summary>
    /// True to kill the servers at the end instead of shutting them down. That's faster, but the servers lose everything that they haven't saved.
    /// </summary>
    public bool MayBeKilled { get; set; }

    /// <summary>Starts the servers and waits until all are ready.</summary>
    /// <exception cref="CommandException">A server couldn't start. All other servers are then stopped too.</exception>
    public static async Task<ServerGroup> StartAsync(
        IReadOnlyList<LocalServerOptions> servers,
        Action<string> log,
        CancellationToken cancel
    )
    {
        var group = new ServerGroup(log, cancel);
        try
        {
            var first = servers
                .Select(server => new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously))
                .ToList();
            group._supervisors.AddRange(servers.Zip(first, group.SuperviseAsync));
            // If a server fails to start, report that at once, even if other servers are still starting.
            await foreach (var ready in Task.WhenEach(first.Select(one => one.Task)).WithCancellation(cancel))
            {
                await ready;
            }

            return group;
        }
        catch (Exception e)
        {
            await group.DisposeAsync();
            if (e is ServerEndedException ended)
            {
                // With exit code 2, the server has rejected one of its options, which come from the user's command line.
                var code = ended.ExitCode == (int)ExitCode.Usage ? ExitCode.Usage : ExitCode.Failed;
                throw new CommandException(code, ended.Message);
            }

            throw;
        }
    }

    /// <summary>Connects to the first running server.</summary>
    /// <exception cref="RpcException">No server is running at the moment.</exception>
    public ClusterConnection Connect(CancellationToken cancel) =>
        Addresses is [var first, ..]
            ? ClusterConnection.ToServer(first, Credentials.None, cancel)
            : throw new RpcException(new Status(StatusCode.Unavailable, "no server is running"));

    /// <inheritdoc cref="SweepFollower.FollowAsync"/>
    public IAsyncEnumerable<Sweep> FollowAsync(string id, CancellationToken cancel) =>
        new SweepFollower(id, () => Addresses, Credentials.None, _restartTimeout, TimeProvider.System).FollowAsync(
            cancel
        );

    /// <summary>Stops all servers, including those that are still starting.</summary>
    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        await Task.WhenAll(_supervisors);
        _stopping.Dispose();
        _gaveUp.Dispose();
    }

    /// <summary>
    /// Runs a server until the group is stopped, and restarts it when it crashes. Never throws. If the server can't start, the exception goes to
    /// <paramref name="firstReady"/>. If it crashes too often later, <see cref="GaveUp"/> is cancelled.
    /// </summary>
    private async Task SuperviseAsync(LocalServerOptions server, TaskCompletionSource firstReady)
    {
        var policy = new RestartPolicy();
        var clock = Stopwatch.StartNew();
        var abandon = CancellationToken.None;
        try
        {
            while (true)
            {
                var ended = await RunAsync(server, firstReady, abandon);
                if (!firstReady.Task.IsCompletedSuccessfully)
                {
                    throw ended;
                }

                // Slurm and systemd send their signal to all processes.
                if (_interrupted.IsCancellationRequested && ended.ExitCode == 0)
                {
                    throw new ServerEndedException($"server {server.Name} got the signal too, and has shut down", 0);
                }

                // After a fault of a device, the next process has nothing to save, and may wait for a hung GPU again.
                var hasAskedForRestart = ended.ExitCode is ServerExitCode.OrderlyRestart or ServerExitCode.Restart;
                abandon = hasAskedForRestart ? _interrupted : CancellationToken.None;
                var lines = ended.Message.Split('\n');
                var causes = lines.Where(line => line.TrimStart().StartsWith("divco: ", StringComparison.Ordinal));
                if (abandon.IsCancellationRequested)
                {
                    throw new ServerEndedException(string.Join('\n', [lines[0], .. causes.TakeLast(1)]), 0);
                }

                if (!policy.Allows(ended.ExitCode, clock.Elapsed))
                {
                    throw new ServerEndedException(
                        $"server {server.Name} died {RestartPolicy.MaxCrashes} times within {RestartPolicy.Window.TotalSeconds} s and isn't restarted; last error: {ended.Message}",
                        ended.ExitCode
                    );
                }

                Interlocked.Increment(ref _crashes);
                server = server with { KillPoint = null };
                _log(string.Join('\n', [$"{lines[0]}; restarting it", .. causes.TakeLast(1)]));
            }
        }
        catch (OperationCanceledException) when (_stopping.IsCancellationRequested) { }
        catch (Exception failure)
        {
            var ended =
                failure as ServerEndedException
                ?? new ServerEndedException($"server {server.Name}: {failure.Message}", (int)ExitCode.Failed);
            if (!firstReady.TrySetException(ended))
            {
                Failure = ended;
                await _gaveUp.CancelAsync();
            }
        }
    }

    /// <summary>Runs a server process until it exits. Returns why it exited.</summary>
    /// <param name="abandon">Ends the wait for the server's start.</param>
    private async Task<ServerEndedException> RunAsync(
        LocalServerOptions server,
        TaskCompletionSource firstReady,
        CancellationToken abandon
    )
    {
        using var starting = CancellationTokenSource.CreateLinkedTokenSource(_stopping.Token, abandon);
        using var process = ServerProcess.Start(server);
        try
        {
            _addresses[server.Name] = await process.WaitUntilReadyAsync(_log, starting.Token);
            firstReady.TrySetResult();
            return await process.WaitForExitAsync(_stopping.Token);
        }
        catch (ServerEndedException ended)
        {
            return ended;
        }
        catch (OperationCanceledException) when (!_stopping.IsCancellationRequested)
        {
            throw new ServerEndedException($"server {server.Name} was still restarting after a fault", 0);
        }
        finally
        {
            // A server that isn't ready has trained nothing, and may hang in the test of a GPU.
            var wasReady = _addresses.TryRemove(server.Name, out _);
            var grace = wasReady ? ServerShutdown.Longest : ServerShutdown.Leave;
            var isOrderly = _stopping.IsCancellationRequested || abandon.IsCancellationRequested;

            // The process may still be running, for example if it wasn't ready in time.
            var stopped = process.StopAsync(isOrderly && !MayBeKilled ? grace : TimeSpan.Zero);
            var usual = Task.Delay(ServerShutdown.Handover + ServerShutdown.Leave, CancellationToken.None);
            if (await Task.WhenAny(stopped, usual) != stopped)
            {
                _log($"waiting for server {server.Name} to save its trials; log: {server.LogFile}");
            }

            await stopped;
        }
    }
}
