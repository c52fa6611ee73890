using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using Google.Protobuf.WellKnownTypes;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Results;

/// <summary>The files of a results folder, opened by the programs that they are meant for.</summary>
public sealed class OtherToolsTests : IDisposable
{
    private const int Trials = 12;

    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(2);
    private readonly TemporaryFolder _folder = new();

    [Fact]
    [Trait("speed", "slow")]
    public async Task Optuna_opens_the_journal_and_tells_which_parameter_matters()
    {
        await Write();
        using var study = JsonDocument.Parse(
            await Run(
                "/usr/bin/python3",
                "python3-optuna, python3-pandas and python3-sklearn",
                Reader("study.py"),
                Path.Combine(_folder.Path, "demo", "optuna.log")
            )
        );
        var root = study.RootElement;
        Assert.Equal(
            ("demo", "MINIMIZE", 11),
            (
                root.GetProperty("study").GetString(),
                root.GetProperty("direction").GetString(),
                root.GetProperty("best").GetInt32()
            )
        );
        Assert.Equal(
            [.. Enumerable.Repeat("COMPLETE", Trials - 1).Prepend("PRUNED")],
            root.GetProperty("states").EnumerateArray().Select(state => state.GetString())
        );
        Assert.Equal(3, root.GetProperty("reported").GetInt32());
        Assert.Superset(
            new HashSet<string?> { "value", "params_tau", "params_diversity_loss", "user_attrs_loss_g", "duration" },
            root.GetProperty("columns").EnumerateArray().Select(column => column.GetString()).ToHashSet()
        );
        var importance = root.GetProperty("importance");
        Assert.True(
            importance.GetProperty("tau").GetDouble() > importance.GetProperty("diversity_loss").GetDouble(),
            $"{importance}"
        );
    }

    [Fact]
    public async Task Another_reader_of_Parquet_finds_each_step_of_each_trial()
    {
        await Write();
        if (!Directory.Exists(Reader("node_modules")))
        {
            await Run("npm", "npm", "ci", "--prefix", Reader(""), "--no-audit", "--no-fund", "--loglevel", "error");
        }

        using var table = JsonDocument.Parse(
            await Run("node", "nodejs", Reader("history.mjs"), Path.Combine(_folder.Path, "demo", "history.parquet"))
        );
        Assert.Equal(
            ["trial", "step", "at", "loss_g", "diversity"],
            table.RootElement.GetProperty("columns").EnumerateArray().Select(column => column.GetString())
        );
        var rows = table.RootElement.GetProperty("rows").EnumerateArray().ToList();
        Assert.Equal(3 * Trials, rows.Count);
        var last = rows[^1];
        Assert.Equal(
            (11, 30, Loss(11, 30)),
            (
                last.GetProperty("trial").GetInt32(),
                last.GetProperty("step").GetInt32(),
                last.GetProperty("loss_g").GetDouble()
            )
        );
        Assert.Equal(JsonValueKind.Null, last.GetProperty("diversity").ValueKind);
        Assert.Equal(Start.AddSeconds(30), last.GetProperty("at").GetDateTimeOffset());
    }

    public void Dispose() => _folder.Dispose();

    private static DateTimeOffset Start { get; } = new(2026, 1, 2, 3, 4, 5, TimeSpan.Zero);

    /// <summary>Returns a loss that falls with tau and doesn't depend on the objective.</summary>
    private static double Loss(int trial, int step) => 3 - (0.1 * trial) + (1.0 / step);

    /// <summary>Writes a sweep of twelve trials, the first of which was stopped early.</summary>
    private async Task Write()
    {
        var sweep = SweepFilesTests.Sweep();
        sweep.Spec.Goal.Clear();
        sweep.Spec.Goal.Add(new Metric { Name = "loss_g", Direction = "minimize" });
        sweep.Spec.Parameters["diversity_loss"] = new ParameterSpec
        {
            Values = { Value.ForString("none"), Value.ForString("divco") },
        };
        var first = sweep.Status.Trials[0].Clone();
        sweep.Status.Trials.Clear();
        for (var i = 0; i < Trials; i++)
        {
            var trial = first.Clone();
            trial.Id = $"demo/{i}";
            trial.State = i == 0 ? State.Stopped : State.Succeeded;
            trial.Value = Loss(i, 30);
            trial.Parameters["tau"] = Value.ForNumber(0.1 + (0.05 * i));
            trial.Parameters["diversity_loss"] = Value.ForString(i % 2 == 0 ? "none" : "divco");
            sweep.Status.Trials.Add(trial);
            var metrics = new MetricsFile(Path.Combine(_folder.Path, "demo", "trials", $"{i}", "metrics.jsonl"));
            for (var step = 10; step <= 30; step += 10)
            {
                var values = new Dictionary<string, double> { ["loss_g"] = Loss(i, step) };
                if (step == 20)
                {
                    values["diversity"] = double.NaN;
                }

                await metrics.Append(
                    new MetricsLine(trial.Id, step, 1, LineKind.Losses, values) { At = Start.AddSeconds(step) }
                );
            }
        }

        var files = new SweepFiles(
            "demo",
            new(Path.Combine(_folder.Path, "demo")),
            mlflow: null,
            TimeProvider.System,
            NullLogger.Instance
        );
        files.Update(() => sweep, hasEnded: true);
        await files.Flush();
    }

    private static string Reader(string name, [CallerFilePath] string path = "") =>
        Path.Combine(Path.GetDirectoryName(path)!, "Readers", name);

    /// <summary>Runs a program and returns its output. If the program or a package is missing, the test is skipped, or fails if CI=true.</summary>
    /// <param name="packages">Debian packages that the program needs.</param>
    private static async Task<string> Run(string program, string packages, params string[] arguments)
    {
        var start = new ProcessStartInfo(program, arguments)
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        string? missing;
        try
        {
            using var process = Process.Start(start)!;
            using var deadline = new CancellationTokenSource(_timeout);
            var errors = process.StandardError.ReadToEndAsync(deadline.Token);
            var output = await process.StandardOutput.ReadToEndAsync(deadline.Token);
            await process.WaitForExitAsync(deadline.Token);
            missing = process.ExitCode == 0 ? null : await errors;
            if (missing is null)
            {
                return output;
            }

            Assert.Contains("ModuleNotFoundError", missing, StringComparison.Ordinal);
        }
        catch (Win32Exception e)
        {
            missing = e.Message;
        }

        Assert.SkipWhen(Environment.GetEnvironmentVariable("CI") != "true", $"needs {packages}: {missing}");
        throw new InvalidOperationException($"{program} needs {packages}: {missing}");
    }
}
