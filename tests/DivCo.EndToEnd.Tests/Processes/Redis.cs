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

    public int Port => _port;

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

    /// <summary>Suspends the process. It still accepts connections, but answers nothing.</summary>
    public void Pause() => _process.Send(Signal.Stop);

    public void Resume() => _process.Send(Signal.Continue);

    /// <summary>Makes Redis a read-only replica of a primary that doesn't exist, so that it keeps its data.</summary>
    public Task Demote() => Execute($"REPLICAOF 127.0.0.1 {FreePorts.Take()}");

    public Task Promote() => Execute("REPLICAOF NO ONE");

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
        Pause();
        Directory.CreateDirectory(Files + ".backup");
        foreach (var file in Directory.GetFiles(Files))
        {
            File.Copy(file, Path.Combine(Files + ".backup", Path.GetFileName(file)));
        }

        Resume();
    }

    /// <summary>Restarts Redis with the records that <see cref="RestartEmpty"/> removed or <see cref="BackUp"/> copied.</summary>
    public async Task RestoreBackup()
    {
        await Kill();
        Directory.Delete(Files, recursive: true);
        Directory.Move(Files + ".backup", Files);
        await StartAgain();
    }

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
