using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using DivCo.Cli.Tests.Spec;
using SkiaSharp;

namespace DivCo.Cli.Tests;

/// <summary>The program as a real process, on machines that lack something.</summary>
public sealed class ProgramTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    /// <summary>Every command builds the same tree as the help, so each of these assemblies would slow all of them down.</summary>
    [Fact]
    public async Task The_help_needs_neither_the_server_nor_the_training()
    {
        string[] needed =
        [
            "divco",
            "divco.dll",
            "divco.runtimeconfig.json",
            "DivCo.Api.dll",
            "DivCo.Formats.dll",
            "DivCo.Platform.dll",
            "System.CommandLine.dll",
            "Spectre.Console.dll",
        ];
        foreach (var file in needed)
        {
            File.Copy(Path.Combine(AppContext.BaseDirectory, file), Path.Combine(_folder, file));
        }

        var help = await RunAsync(_folder, [], "--help");
        Assert.Equal((0, ""), (help.Code, help.Error));
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task A_client_needs_no_libtorch()
    {
        Photos.Write(Path.Combine(_folder, "photos"));
        Dictionary<string, string> without = new() { ["DIVCO_LIBTORCH"] = _folder };
        Assert.Equal(
            0,
            (await RunAsync(AppContext.BaseDirectory, without, "init", "photos", "--task", "class_conditional")).Code
        );
        var validate = await RunAsync(AppContext.BaseDirectory, without, "validate", "photos.yaml", "--preview");
        Assert.Equal((0, ""), (validate.Code, validate.Error));
    }

    [Fact]
    public async Task The_report_on_this_machine_fails_if_libtorch_cannot_be_loaded()
    {
        File.WriteAllText(Path.Combine(_folder, "libtorch_cpu.so"), "no library");
        var report = await RunAsync(
            AppContext.BaseDirectory,
            new() { ["DIVCO_LIBTORCH"] = _folder },
            "devices",
            "--here"
        );
        Assert.Equal(1, report.Code);
        Assert.Mentions(report.Error, _folder.Path, "libtorch_cpu.so");
        Assert.DoesNotContain("ready to train", report.Out, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_missing_data_set_is_reported_before_a_server_starts()
    {
        var spec = SweepFileTests.Valid.Replace("{name: modes}", "{name: fashion-mnist}");
        File.WriteAllText(Path.Combine(_folder, "sweep.yaml"), spec);
        Directory.CreateDirectory(Path.Combine(_folder, "fashion-mnist"));
        var run = await RunAsync(AppContext.BaseDirectory, new() { ["DIVCO_DATA"] = _folder }, "run", "sweep.yaml");

        Assert.Equal(2, run.Code);
        Assert.Contains("fashion-mnist", run.Error, StringComparison.Ordinal);
        Assert.False(Directory.Exists(Path.Combine(_folder, "results")));
    }

    [Theory]
    [InlineData("-n", 2)]
    [InlineData("-Sn", 0)]
    public async Task A_low_limit_on_open_files_is_raised_or_reported(string limit, int code)
    {
        var script = Path.Combine(_folder, "divco");
        File.WriteAllText(script, $"#!/bin/sh\nulimit {limit} 256\nexec '{AppContext.BaseDirectory}/divco' \"$@\"\n");
        File.SetUnixFileMode(script, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        var serve = await RunAsync(_folder, [], "serve", "--print-config");
        Assert.Equal((code, code != 0), (serve.Code, serve.Error.Contains("256", StringComparison.Ordinal)));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Requests_to_this_machine_go_around_a_proxy()
    {
        using var collector = new TcpListener(IPAddress.Loopback, 0);
        collector.Start();
        Dictionary<string, string> variables = new()
        {
            ["OTEL_EXPORTER_OTLP_ENDPOINT"] = $"http://{collector.LocalEndpoint}",
            ["OTEL_EXPORTER_OTLP_PROTOCOL"] = "http/protobuf",
            ["OTEL_EXPORTER_OTLP_TIMEOUT"] = "5000",
            ["http_proxy"] = $"http://127.0.0.1:{FreePorts.Take()}",
            ["no_proxy"] = "example.org",
        };
        await RunAsync(AppContext.BaseDirectory, variables, "schema");
        Assert.True(collector.Pending());
    }

    /// <summary>The checkpoint doesn't exist either, so the option comes first.</summary>
    [Theory]
    [InlineData("--features", "absent.safetensors")]
    [InlineData("--perceptual", "absent.py:Net")]
    public async Task Evaluate_names_a_missing_network(string option, string network)
    {
        var call = await Divco.RunAsync("evaluate", "nowhere", option, network);
        Assert.NotEqual(0, call.Code);
        Assert.Mentions(call.Error, option, "no file", "absent");
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task Features_that_cannot_fit_into_memory_are_refused_before_they_are_computed()
    {
        var checkpoint = new UntrainedCheckpoint().Write(_folder);

        // .NET treats this setting like the limit of a container.
        Dictionary<string, string> small = new() { ["DOTNET_GCTotalPhysicalMemory"] = "0x10000000" };
        var call = await RunAsync(AppContext.BaseDirectory, small, "evaluate", checkpoint, "--samples", "100000");
        Assert.Equal(1, call.Code);
        Assert.Mentions(call.Error, "100000", "MB", "269 MB");
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task Generate_and_evaluate_use_the_first_GPU_or_the_chosen_one()
    {
        Assert.SkipWhen(NullGpus.Missing is not null, NullGpus.Missing ?? "");
        var photo = Path.Combine(Photos.Write(Path.Combine(_folder, "photos")), "cats", "0.png");
        string[] generate =
        [
            "generate",
            new UntrainedCheckpoint("paired").Write(Path.Combine(_folder, "pairs")),
            "--input",
            photo,
        ];
        await RunOnGpu(0, generate);
        await Divco.RunAsync([.. generate, "--devices", "cpu", "--output-dir", Path.Combine(_folder, "cpu")]);
        using var onGpu = SKBitmap.Decode(Path.Combine(_folder, "generated", "0.png"));
        using var onCpu = SKBitmap.Decode(Path.Combine(_folder, "cpu", "0.png"));
        Assert.All(onGpu.Bytes.Zip(onCpu.Bytes), levels => Assert.InRange(levels.First - levels.Second, -1, 1));

        var classes = new UntrainedCheckpoint().Write(Path.Combine(_folder, "classes"));
        await RunOnGpu(1, "evaluate", classes, "--samples", "100", "--metrics", "mode_hits", "--devices", "cuda:1");

        async Task RunOnGpu(int gpu, params string[] args)
        {
            var folder = Directory.CreateDirectory(Path.Combine(_folder, $"log{gpu}")).FullName;
            var call = await RunAsync(AppContext.BaseDirectory, NullGpus.Variables(count: 2, folder), args);
            Assert.True(call.Code == 0, call.Error);
            var log = NullGpuLog.Read(folder);
            Assert.Equal([gpu], log.Contexts);
            Assert.Empty(log.Problems);
        }
    }

    private async Task<Divco> RunAsync(string installation, Dictionary<string, string> variables, params string[] args)
    {
        var start = new ProcessStartInfo(Path.Combine(installation, "divco"), args)
        {
            WorkingDirectory = _folder,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        foreach (var (name, value) in variables)
        {
            start.Environment[name] = value;
        }

        using var limit = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        limit.CancelAfter(TimeSpan.FromMinutes(1));
        using var process = Process.Start(start)!;
        using var end = limit.Token.Register(() => process.Kill(entireProcessTree: true));
        var output = process.StandardOutput.ReadToEndAsync(limit.Token);
        var errors = process.StandardError.ReadToEndAsync(limit.Token);
        await process.WaitForExitAsync(limit.Token);
        return new(process.ExitCode, await output, await errors);
    }
}
