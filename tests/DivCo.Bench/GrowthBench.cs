using System.CommandLine;
using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;
using System.Text.Json.Nodes;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench growth</c>: runs a sweep with <c>divco run</c> on one CPU. For each tenth of the steps, it reports the memory, the open files
/// and the processor time of the server and of the command. It only reads files, so it gives neither of them extra work.
/// </summary>
internal static class GrowthBench
{
    private const string Id = "bench";
    private const int Parts = 10;
    private static readonly TimeSpan _poll = TimeSpan.FromMilliseconds(250);

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var spec = ResolvedSpec.Of(BenchSpec.Read(arguments, terminal)).Complete;
        var report = new BenchReport("growth");
        var samples = await WatchRunAsync(arguments.GetValue(Arguments.File)!, spec.Trial.Steps, cancel);
        var total = (long)spec.Limits.MaxTrials * spec.Trial.Steps;
        var parts = samples
            .Where(sample => sample.Steps < total)
            .GroupBy(sample => sample.Steps * Parts / total)
            .Select(part => Describe([.. part]));
        report.Write(
            terminal,
            new JsonObject
            {
                ["trials"] = spec.Limits.MaxTrials,
                ["steps_of_trial"] = spec.Trial.Steps,
                ["tenths"] = new JsonArray([.. parts]),
            }
        );
        return ExitCode.Ok;
    }

    private static async Task<List<Sample>> WatchRunAsync(string file, int stepsOfTrial, CancellationToken cancel)
    {
        using var folder = new BenchFolder();
        var results = new ResultsLayout(folder.Path);
        string[] arguments = ["run", file, "--id", Id, "--devices", "cpu:1", "--results", results.Root];
        var start = new ProcessStartInfo(ChildProcess.Program, arguments)
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        using var command = Process.Start(start)!;
        command.BeginOutputReadLine();
        var errors = command.StandardError.ReadToEndAsync(cancel);
        List<Sample> samples = [];
        try
        {
            var sweep = results.GetSweep(Id);
            for (var trial = 0; !command.HasExited; await Task.Delay(_poll, cancel))
            {
                while (File.Exists(sweep.GetTrial(trial + 1).Metrics))
                {
                    trial++;
                }

                var steps = ((long)trial * stepsOfTrial) + ReadStep(sweep.GetTrial(trial).Metrics);
                if (steps > 0 && Measure(steps, results, command.Id) is { } sample)
                {
                    samples.Add(sample);
                }
            }
        }
        finally
        {
            command.Kill(entireProcessTree: true);
            await command.WaitForExitAsync(CancellationToken.None);
        }

        if (command.ExitCode != 0)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"divco run exited with code {command.ExitCode}: {await errors}"
            );
        }

        return samples.DistinctBy(sample => sample.Server.ProcessId).Count() > 1
            ? throw new CommandException(
                ExitCode.Failed,
                $"the server restarted, which hides any growth: {await errors}"
            )
            : samples;
    }

    /// <summary>Returns the highest step at the end of a metrics file. Zero if there's none yet.</summary>
    private static int ReadStep(string metrics)
    {
        const int TailBytes = 4096;
        if (!File.Exists(metrics))
        {
            return 0;
        }

        using var file = new FileStream(metrics, FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
        file.Position = Math.Max(0, file.Length - TailBytes);
        using var reader = new StreamReader(file);

        // The first and the last line may be incomplete.
        var lines = reader.ReadToEnd().Split('\n').Skip(1).SkipLast(1);
        return lines.Select(line => (int)JsonNode.Parse(line)!["step"]!).DefaultIfEmpty().Max();
    }

    /// <summary>Null if one of the processes has exited.</summary>
    private static Sample? Measure(long steps, ResultsLayout results, int command)
    {
        try
        {
            var ready = JsonNode.Parse(
                File.ReadAllText(Directory.GetFiles(Directory.GetDirectories(results.Runs).Single(), "*.json").Single())
            )!;
            return new Sample(steps, Usage.Read((int)ready["pid"]!), Usage.Read(command), TimeReference());
        }
        catch (Exception gone)
            when (gone is ArgumentException or InvalidOperationException or IOException or Win32Exception)
        {
            return null;
        }
    }

    /// <summary>Returns the processor time of a fixed piece of work. It shows whether the machine itself became slower.</summary>
    private static TimeSpan TimeReference()
    {
        var before = Environment.CpuUsage.TotalTime;
        var bytes = new byte[20_000];
        new Random(1).NextBytes(bytes);
        Array.Sort(bytes);
        return Environment.CpuUsage.TotalTime - before;
    }

    private static JsonObject Describe(List<Sample> part)
    {
        var steps = part[^1].Steps - part[0].Steps;
        return new JsonObject
        {
            ["until_step"] = part[^1].Steps,
            ["server"] = Describe([.. part.Select(sample => sample.Server)], steps),
            ["command"] = Describe([.. part.Select(sample => sample.Command)], steps),
            ["reference_ms"] = Median(part.Select(sample => sample.Reference.TotalMilliseconds)),
        };
    }

    private static JsonObject Describe(List<Usage> part, long steps) =>
        new()
        {
            ["memory_mib"] = Median(part.Select(usage => (double)(usage.Bytes >> 20))),
            ["memory_without_files_mib"] = Median(
                part.Select(usage => (double)((usage.Bytes - usage.MappedBytes) >> 20))
            ),
            ["open_files"] = Median(part.Select(usage => (double)usage.Files)),
            ["processor_ms_of_step"] = Spread.Rounded(
                (part[^1].Processor - part[0].Processor).TotalMilliseconds / steps
            ),
        };

    private static double Median(IEnumerable<double> values) => Spread.Rounded(Spread.Compute(values).Median);

    /// <param name="Steps">Steps of all trials so far.</param>
    private sealed record Sample(long Steps, Usage Server, Usage Command, TimeSpan Reference);

    /// <param name="Bytes">Resident memory.</param>
    /// <param name="MappedBytes">The part of it that holds files, such as libraries. The kernel may take it back, which would hide growth.</param>
    /// <param name="Processor">Processor time of all threads since the start.</param>
    private sealed record Usage(int ProcessId, long Bytes, long MappedBytes, int Files, TimeSpan Processor)
    {
        public static Usage Read(int processId)
        {
            using var process = Process.GetProcessById(processId);
            var mapped = File.ReadLines($"/proc/{processId}/status")
                .First(line => line.StartsWith("RssFile:", StringComparison.Ordinal));
            var mappedBytes = long.Parse(mapped["RssFile:".Length..^"kB".Length], CultureInfo.InvariantCulture) << 10;
            return new Usage(
                processId,
                process.WorkingSet64,
                mappedBytes,
                process.HandleCount,
                process.TotalProcessorTime
            );
        }
    }
}
