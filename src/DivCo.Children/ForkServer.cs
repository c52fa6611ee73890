using System.ComponentModel;
using System.Diagnostics;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using DivCo.Platform;

namespace DivCo.Children;

/// <summary>
/// A Python that imports PyTorch once, and then forks each child in milliseconds. It runs no code of a user, so every child is as good as a new
/// process. <c>divco/_child/process/fork_server.py</c> describes the protocol.
/// </summary>
/// <remarks>
/// It ends with the process that has started it, or after some idle minutes. Its children outlive it, and the next child gets a new one.
/// </remarks>
public sealed class ForkServer
{
    /// <summary>The variable with which a command lends its fork server to its servers. It holds the tokens, and children don't get it.</summary>
    private const string Variable = "DIVCO_FORK_SERVER";

    private const int TokenLength = 32;

    /// <summary>The Python may be on a slow file system.</summary>
    private static readonly TimeSpan _importDeadline = TimeSpan.FromMinutes(15);
    private static readonly TimeSpan _answerDeadline = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan _exitDeadline = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan _poll = TimeSpan.FromMilliseconds(20);

    private static readonly Lock _knowing = new();
    private static Dictionary<string, ForkServer>? _known;

    private readonly string _key;
    private readonly string _address;
    private readonly string _clientToken;
    private readonly string _serverToken;

    /// <summary>Null if another process has started this fork server.</summary>
    private Process? _process;
    private ChildOutput? _output;

    /// <summary>True if this is a run's fork server. Others keep no child, and may belong to a user whose files we must not accept.</summary>
    private volatile bool _mayKeepChild;

    private ForkServer(string key, string address, string clientToken, string serverToken)
    {
        _key = key;
        _address = address;
        _clientToken = clientToken;
        _serverToken = serverToken;
    }

    /// <summary>The fork servers by their keys. Libraries choose their CPU instructions while they load, so each choice needs its own.</summary>
    private static Dictionary<string, ForkServer> Known => _known ??= ReadLent().ToDictionary(server => server._key);

    private string Contact => $"{_address} {_clientToken} {_serverToken}";

    /// <summary>Starts the imports, so that the first child needn't wait for them. That child reports any failure.</summary>
    /// <param name="instructions">The <see cref="ChildHost.Instructions"/> of the children.</param>
    /// <returns>Null if the Python can't start.</returns>
    public static ForkServer? Prepare(string? instructions)
    {
        try
        {
            return GetOrStart(new(HardwareClass: "") { Instructions = instructions });
        }
        catch (Exception e) when (e is ChildException or TorchUnusableException)
        {
            return null;
        }
    }

    /// <summary>Lets a server that has this process's user and environment get its children here.</summary>
    public void Lend(ProcessStartInfo server) => server.Environment[Variable] = $"{Contact} {_key}";

    /// <summary>Returns true if the child of a check waits on a GPU for its trial.</summary>
    public static bool KeepsChildOn(Guid gpu)
    {
        // A fork server that still imports keeps nothing, so don't wait for it.
        using var patience = new CancellationTokenSource(_exitDeadline / 2);
        var host = new ChildHost(HardwareClass: "") { Gpu = gpu, Kill = patience.Token };
        var answer = new byte[1];
        return FindKeeper(host)?.Ask("find", host, trial: "", [], socket => socket.Receive(answer)) > 0
            && answer[0] == 'y';
    }

    /// <summary>Leaves the files of a child here for two minutes. If that fails, the child ends when the caller closes them.</summary>
    /// <param name="trial">A short name of the only trial that gets them. Empty for the next trial on the device.</param>
    public static void Keep(ChildHost host, string trial, IReadOnlyList<SafeHandle> files)
    {
        var server = GetOrStart(host);
        server._mayKeepChild = server.Ask("keep", host, trial, files, _ => true);
    }

    /// <summary>Returns the files of <see cref="Keep"/>, which the caller must close. Empty unless that child has the host's GPU, or both have none.</summary>
    public static int[] Take(ChildHost host, string trial) =>
        FindKeeper(host)?.Ask("take", host, trial, [], ChildSocket.ReceiveFiles) ?? [];

    /// <summary>Does what the end of this process would, for one that goes on with another folder or other variables.</summary>
    public static void EndAll()
    {
        lock (_knowing)
        {
            Known.Values.ToList().ForEach(server => server.Discard());
            _known = null;
        }
    }

    /// <summary>Returns a new child. Waits for the imports first.</summary>
    /// <exception cref="ChildException">There is no such Python, it has ended, or <see cref="ChildHost.Kill"/> was cancelled.</exception>
    internal static ForkedProcess Fork(ChildHost host, CancellationToken cancel)
    {
        // The first fork server may have ended long ago.
        for (var isLast = false; ; isLast = true)
        {
            var server = GetOrStart(host);
            try
            {
                return new ForkedProcess(server.Connect(host, cancel), host);
            }
            catch (Exception e) when (e is IOException or SocketException or TimeoutException)
            {
                var failure = server.DescribeFailure(host, e);
                server.Discard();
                if (isLast || e is TimeoutException)
                {
                    throw failure;
                }
            }
        }
    }

    private static IEnumerable<ForkServer> ReadLent() =>
        Environment.GetEnvironmentVariable(Variable)?.Split(' ', 4) is [var address, var client, var server, var key]
            ? [new(key, address, client, server) { _mayKeepChild = true }]
            : [];

    private static string CreateKey(ChildHost host) =>
        $"{CpuInstructions.UsesAvx512(host.Instructions, CpuInstructions.HasAvx512)} {host.Python}";

    private static ForkServer? FindKeeper(ChildHost host)
    {
        lock (_knowing)
        {
            return Known.Values.FirstOrDefault(one => one._mayKeepChild && one._key == CreateKey(host));
        }
    }

    private static ForkServer GetOrStart(ChildHost host)
    {
        var key = CreateKey(host);
        lock (_knowing)
        {
            if (!Known.TryGetValue(key, out var server) || server._process is { HasExited: true })
            {
                server = new(key, $"divco-{Guid.NewGuid():n}", CreateToken(), CreateToken());
                server.Start(host);
                Known[key] = server;
            }

            return server;
        }

        static string CreateToken() => RandomNumberGenerator.GetHexString(TokenLength);
    }

    private static ChildException RefusePython(ChildHost host, string cause, Exception inner) =>
        ChildException.Missing(
            $"{Environment.MachineName} can't start {host.Python} ({cause}); "
                + $"install Python with PyTorch, or name one with {ChildEnvironment.PythonVariable}, divco serve --python or resources.python",
            inner
        );

    private void Start(ChildHost host)
    {
        var main = Path.Combine(ChildEnvironment.PackageFolder, "divco", "_child", "__main__.py");
        try
        {
            _process = Process.Start(ChildEnvironment.CreateCommand(["-u", main], host.Instructions, host.Python))!;
            _process.StandardOutput.Dispose(); // the fork server redirects it to its standard error
            _output = new ChildOutput(_process.StandardError.BaseStream, _ => { }, CancellationToken.None);
            _process.StandardInput.BaseStream.Write(Encoding.ASCII.GetBytes($"{Contact}\n"));
        }
        catch (Win32Exception e)
        {
            throw RefusePython(host, new Win32Exception(e.NativeErrorCode).Message, e);
        }
        catch (IOException)
        {
            // It has ended already. The first connection fails, and reports why.
        }
    }

    /// <summary>Sends a request about the kept child, and reads the answer. Returns the default if none comes.</summary>
    private T? Ask<T>(string verb, ChildHost host, string trial, IReadOnlyList<SafeHandle> files, Func<Socket, T> read)
    {
        try
        {
            using var deadline = new CancellationTokenSource(_answerDeadline);
            using var socket = Connect(host, deadline.Token);
            ChildSocket.SendFiles(
                socket,
                Encoding.ASCII.GetBytes($"{verb} {host.Device}{host.Gpu} {trial}"),
                [.. files]
            );
            return socket.Poll(_answerDeadline, SelectMode.SelectRead) ? read(socket) : default;
        }
        catch (Exception e) when (e is IOException or SocketException or TimeoutException or OperationCanceledException)
        {
            return default;
        }
    }

    /// <summary>Returns a connection on which both sides have shown their tokens. The fork server only answers after its imports.</summary>
    private Socket Connect(ChildHost host, CancellationToken cancel)
    {
        var start = Stopwatch.GetTimestamp();
        Socket? socket;
        while ((socket = TryConnect()) is null)
        {
            cancel.WaitHandle.WaitOne(_poll);
            CheckWait();
        }

        try
        {
            socket.Send(Encoding.ASCII.GetBytes(_clientToken));
            while (!socket.Poll(_poll, SelectMode.SelectRead))
            {
                CheckWait();
            }

            var token = new byte[TokenLength];
            socket.Receive(token);
            return CryptographicOperations.FixedTimeEquals(token, Encoding.ASCII.GetBytes(_serverToken))
                ? socket
                : throw new IOException("its fork server has ended");
        }
        catch
        {
            socket.Dispose();
            throw;
        }

        void CheckWait()
        {
            cancel.ThrowIfCancellationRequested();
            var waited = Stopwatch.GetElapsedTime(start);
            if (waited > _importDeadline || host.Kill.IsCancellationRequested)
            {
                throw new TimeoutException($"it hasn't imported PyTorch after {waited.TotalSeconds:0} s");
            }
        }
    }

    /// <returns>Null if the fork server is still starting.</returns>
    private Socket? TryConnect()
    {
        var socket = new Socket(AddressFamily.Unix, SocketType.Seqpacket, ProtocolType.Unspecified)
        {
            SendTimeout = (int)_exitDeadline.TotalMilliseconds, // also limits the wait in a full queue
        };
        try
        {
            socket.Connect(new UnixDomainSocketEndPoint($"\0{_address}"));
            return socket;
        }
        catch (SocketException)
        {
            socket.Dispose();
            if (_process is { HasExited: false })
            {
                return null;
            }

            throw;
        }
    }

    /// <summary>No code of the user has run. So if the fork server has ended by itself, its Python is missing or broken.</summary>
    private ChildException DescribeFailure(ChildHost host, Exception cause)
    {
        if (_process is null || !_process.WaitForExit(_exitDeadline))
        {
            return new(ChildFault.Crash, $"{host.Title} didn't start: {cause.Message}", cause);
        }

        var lines = _output!.Finish();
        if (_process.ExitCode > ForkedProcess.Signalled)
        {
            return ChildException.Ended(host.Title, _process.ExitCode, lines, cause);
        }

        return RefusePython(host, lines is [.., var last] ? last : $"exit code {_process.ExitCode}", cause);
    }

    private void Discard()
    {
        lock (_knowing)
        {
            if (Known.GetValueOrDefault(_key) == this)
            {
                Known.Remove(_key);
                _process?.StandardInput.BaseStream.Dispose(); // the kernel then kills it
            }
        }
    }
}
