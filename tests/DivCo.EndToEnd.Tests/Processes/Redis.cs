using System.Net;
using System.Net.Sockets;
using System.Text;

namespace DivCo.EndToEnd.Tests.Processes;

/// <summary>Debian's redis-server with an append-only file. Tests can kill and restart it.</summary>
internal sealed class Redis
{
    private const string Executable = "/usr/bin/redis-server";
    private readonly Scenario _scenario;
    private readonly int _port;
    private readonly string[] _options;
    private DivcoProcess _process;

    private Redis(Scenario scenario, int port, string[] options)
    {
        _scenario = scenario;
        _port = port;
        _options = options;
        _process = Begin(scenario, port, options);
    }

    public string Endpoints => $"127.0.0.1:{_port}";

    private string Files => Path.Combine(_scenario.Folder, "appendonlydir");

    /// <summary>Returns the reason why Redis can't be started here. Null if it can.</summary>
    public static string? FindSkipReason() =>
        File.Exists(Executable) ? null : $"{Executable} is not installed (Debian: redis-server)";

    /// <summary>Skips the test if Redis isn't installed, unless CI=true.</summary>
    public static void SkipIfMissing() =>
        Assert.SkipWhen(
            FindSkipReason() is not null && Environment.GetEnvironmentVariable("CI") != "true",
            FindSkipReason() ?? ""
        );

    /// <param name="options">Additional options of redis-server. The folder, the port and the
    /// append-only file are already set. With --tls-cert-file, the port accepts only TLS.</param>
    public static async Task<Redis> Start(Scenario scenario, params string[] options)
    {
        var port = FreePorts.Take();
        var redis = new Redis(scenario, port, options);
        await redis.IsReady();
        return redis;
    }

    public Task Kill() => _process.Kill();

    public async Task StartAgain()
    {
        _process = Begin(_scenario, _port, _options);
        await IsReady();
    }

    /// <summary>Sends a command whose answer is a number or a word, and returns the answer.</summary>
    public async Task<string> Execute(string command)
    {
        using var client = new TcpClient();
        await client.ConnectAsync(IPAddress.Loopback, _port, TestContext.Current.CancellationToken);
        await using var stream = client.GetStream();
        await stream.WriteAsync(Encoding.ASCII.GetBytes(command + "\r\n"), TestContext.Current.CancellationToken);
        using var reader = new StreamReader(stream);
        return (await reader.ReadLineAsync(TestContext.Current.CancellationToken))![1..];
    }

    /// <summary>Restarts Redis without any records, as if its disk had been lost. <see cref="RestoreBackup"/> brings the records back.</summary>
    public async Task RestartEmpty()
    {
        await Kill();
        Directory.Move(Files, Files + ".backup");
        await StartAgain();
    }

    /// <summary>Copies the records of the running server, for <see cref="RestoreBackup"/>.</summary>
    public void BackUp()
    {
        _process.Send(Signal.Stop);
        Directory.CreateDirectory(Files + ".backup");
        foreach (var file in Directory.GetFiles(Files))
        {
            File.Copy(file, Path.Combine(Files + ".backup", Path.GetFileName(file)));
        }

        _process.Send(Signal.Continue);
    }

    /// <summary>Restarts Redis with the records that <see cref="RestartEmpty"/> removed or <see cref="BackUp"/> copied.</summary>
    public async Task RestoreBackup()
    {
        await Kill();
        Directory.Delete(Files, recursive: true);
        Directory.Move(Files + ".backup", Files);
        await StartAgain();
    }

    /// <summary>
    /// Simulates a power failure. Redis writes its file to disk once per second, so it restarts without the changes of the last second.
    /// </summary>
    public async Task SimulatePowerFailure()
    {
        var (file, length) = Journal();
        await Task.Delay(TimeSpan.FromSeconds(1), TestContext.Current.CancellationToken);
        await Kill();
        if (Journal() is var (after, _) && after == file)
        {
            using var journal = File.OpenHandle(file, FileMode.Open, FileAccess.Write);
            RandomAccess.SetLength(journal, length);
        }

        await StartAgain();
    }

    /// <summary>Returns the newest part of the append-only file and its length.</summary>
    private (string File, long Length) Journal() =>
        Directory
            .EnumerateFiles(Files, "*.incr.aof")
            .Select(file => (file, new FileInfo(file).Length))
            .OrderBy(file => file.file.Length)
            .ThenBy(file => file.file, StringComparer.Ordinal)
            .Last();

    private static DivcoProcess Begin(Scenario scenario, int port, string[] options) =>
        scenario.Start(
            "redis",
            Executable,
            [
                .. options.Contains("--tls-cert-file")
                    ? (string[])["--port", "0", "--tls-port", $"{port}"]
                    : ["--port", $"{port}"],
                "--bind",
                "127.0.0.1",
                "--dir",
                scenario.Folder,
                "--appendonly",
                "yes",
                "--appendfsync",
                "always",
                "--save",
                "",
                .. options,
            ]
        );

    private Task IsReady() =>
        Deadline.Until(
            "Redis to be ready",
            () => _process.Output.Text.Contains("Ready to accept connections", StringComparison.Ordinal),
            instead: _process.ToString
        );
}
