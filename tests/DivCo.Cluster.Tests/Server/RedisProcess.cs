using System.Diagnostics;
using System.Globalization;
using StackExchange.Redis;

namespace DivCo.Cluster.Tests.Server;

/// <summary>A redis-server on loopback that tests can kill and restart with the same files and port.</summary>
internal sealed class RedisProcess : IDisposable
{
    private static readonly TimeSpan _deadline = TimeSpan.FromSeconds(30);
    private readonly TemporaryFolder _folder = new();
    private readonly string[] _options;
    private readonly int _port = FreePorts.Take();
    private Process? _process;

    private RedisProcess(string[] options) => _options = options;

    public string Endpoints => $"127.0.0.1:{_port.ToString(CultureInfo.InvariantCulture)}";

    public int Port => _port;

    /// <summary>Starts redis-server and waits until it answers. If it isn't installed, the test is skipped, or fails if CI=true.</summary>
    /// <param name="options">Options of redis-server, besides the port, the folder and the append-only file.</param>
    public static async Task<RedisProcess> Start(params string[] options)
    {
        var redis = new RedisProcess(options);
        await redis.StartAgain();
        return redis;
    }

    public async Task StartAgain()
    {
        const string Executable = "/usr/bin/redis-server";
        if (!File.Exists(Executable))
        {
            Assert.SkipUnless(
                Environment.GetEnvironmentVariable("CI") == "true",
                $"{Executable} is not installed (Debian: redis-server)"
            );
        }

        string[] arguments =
        [
            "--port",
            _options.Contains("--tls-port") ? "0" : _port.ToString(CultureInfo.InvariantCulture),
            "--bind",
            "127.0.0.1",
            "--dir",
            _folder.Path,
            "--appendfsync",
            "always",
            "--save",
            "",
            .. _options.Contains("--appendonly") ? (string[])[] : ["--appendonly", "yes"],
            .. _options.Select(option =>
                option.Replace("{port}", _port.ToString(CultureInfo.InvariantCulture), StringComparison.Ordinal)
            ),
        ];
        _process = Process.Start(new ProcessStartInfo(Executable, arguments) { RedirectStandardOutput = true })!;
        using var deadline = new CancellationTokenSource(_deadline);
        while (await _process.StandardOutput.ReadLineAsync(deadline.Token) is { } line)
        {
            if (line.Contains("Ready to accept connections", StringComparison.Ordinal))
            {
                _ = _process.StandardOutput.ReadToEndAsync(CancellationToken.None);
                return;
            }
        }

        Assert.Fail($"redis-server ended: {string.Join(' ', arguments)}");
    }

    public async Task Kill()
    {
        _process!.Kill();
        await _process.WaitForExitAsync().WaitAsync(_deadline);
    }

    public Task Empty() => Execute("FLUSHALL");

    public async Task Execute(string command)
    {
        var words = command.Split(' ');
        await using var connection = await ConnectionMultiplexer.ConnectAsync($"{Endpoints},allowAdmin=true");
        await connection.GetServers().Single().ExecuteAsync(words[0], [.. words[1..]]);
    }

    /// <summary>Returns the content of each of Redis' files. Nobody may write meanwhile.</summary>
    public Dictionary<string, byte[]> BackUp() =>
        Directory
            .GetFiles(_folder.Path, "*", SearchOption.AllDirectories)
            .ToDictionary(file => file, File.ReadAllBytes);

    public async Task Restore(Dictionary<string, byte[]> backup)
    {
        await Kill();
        foreach (var (file, content) in backup)
        {
            await File.WriteAllBytesAsync(file, content);
        }

        await StartAgain();
    }

    public void Dispose()
    {
        _process?.Kill();
        _process?.Dispose();
        _folder.Dispose();
    }
}
