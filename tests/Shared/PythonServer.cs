using System.Collections.Concurrent;
using System.Diagnostics;

namespace DivCo.Tests;

/// <summary>A real server of another tool, on a free port. The test is skipped if the tool isn't installed.</summary>
internal sealed class PythonServer : IDisposable
{
    private static readonly TimeSpan _deadline = TimeSpan.FromMinutes(3);

    private readonly ConcurrentQueue<string?> _output = new();
    private readonly Process _process;

    private PythonServer(string folder, string[] arguments)
    {
        Address = new Uri($"http://127.0.0.1:{FreePorts.Take()}");
        _process = Process.Start(
            new ProcessStartInfo(
                TestPython.Program,
                ["-m", .. arguments, "--host", Address.Host, "--port", $"{Address.Port}"]
            )
            {
                WorkingDirectory = folder,
                RedirectStandardOutput = true,
                RedirectStandardError = true,
                Environment =
                {
                    ["MLFLOW_DISABLE_TELEMETRY"] = "true",
                    ["MLFLOW_SERVER_ENABLE_JOB_EXECUTION"] = "false", // saves starting processes that tracking doesn't use
                },
            }
        )!;
        _process.OutputDataReceived += (_, line) => _output.Enqueue(line.Data);
        _process.ErrorDataReceived += (_, line) => _output.Enqueue(line.Data);
        _process.BeginOutputReadLine();
        _process.BeginErrorReadLine();
    }

    public Uri Address { get; }

    /// <summary>Starts MLflow with its default web server and stores, which it creates in the folder.</summary>
    public static Task<PythonServer> StartMlflow(string folder)
    {
        TestPython.Require("mlflow");
        return Start(folder, ["mlflow", "server", "--workers", "1"]);
    }

    public static Task<PythonServer> StartTensorBoard(string folder)
    {
        TestPython.Require("tensorboard");
        return Start(folder, ["tensorboard.main", "--logdir", "."]);
    }

    public void Dispose()
    {
        _process.Kill(entireProcessTree: true);
        _process.WaitForExit(_deadline);
        _process.Dispose();
    }

    private static async Task<PythonServer> Start(string folder, string[] arguments)
    {
        var server = new PythonServer(folder, arguments);
        using var http = new HttpClient { Timeout = _deadline };
        using var timer = new PeriodicTimer(TimeSpan.FromMilliseconds(200));
        var clock = Stopwatch.StartNew();
        while (!server._process.HasExited && clock.Elapsed < _deadline && await timer.WaitForNextTickAsync())
        {
            try
            {
                using var answer = await http.GetAsync(server.Address);
                return server;
            }
            catch (Exception e) when (e is HttpRequestException or TaskCanceledException)
            {
                // It isn't listening yet.
            }
        }

        server.Dispose();
        throw new InvalidOperationException($"{arguments[0]} didn't start:\n{string.Join('\n', server._output)}");
    }
}
