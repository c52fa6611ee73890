using System.CommandLine;
using DivCo.Children;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Platform;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary><c>divco devices --here</c>: tests this machine's GPUs for both ways to train, and fails if an installed way can't use one.</summary>
internal static class MachineReport
{
    private const double Gibi = 1L << 30;

    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(90);
    private static readonly TimeSpan _importTimeout = TimeSpan.FromMinutes(5);

    public static async Task<ExitCode> WriteAsync(Terminal terminal, CancellationToken cancel)
    {
        var (driver, usedBytes) = await ReadDriverAsync(cancel);
        if (driver.Gpus.Count > 0)
        {
            terminal.WriteInfo(
                $"testing the GPUs for both ways to train; each gets {_timeout.TotalSeconds} s to answer"
            );
        }

        var (libtorch, builtIn) = await TestLibtorchAsync(driver, cancel);

        // The two ways take turns, because a GPU in exclusive mode admits only one process.
        var (python, steps) = await TestPythonAsync(driver, cancel);
        if (terminal.Json)
        {
            terminal.WriteJson(ToJson(driver, usedBytes, libtorch, python, builtIn, steps));
        }
        else
        {
            WriteDevices(driver, usedBytes, terminal.Out);
            terminal.Out.WriteLine();
            builtIn.Write("built-in tasks", terminal.Out);
            steps.Write("your own loops", terminal.Out);
            if (builtIn.Working.Count + steps.Working.Count == 0 && CpuInstructions.Advice is { } advice)
            {
                terminal.Out.WriteLine(advice);
            }
        }

        return builtIn.FailsOn(driver.Gpus) || steps.FailsOn(driver.Gpus) ? ExitCode.Failed : ExitCode.Ok;
    }

    public static Command CreateTestCommand(Invocation invoke)
    {
        var number = new Argument<int>("number");
        var command = new Subcommand(
            GpuTest.Command,
            Computes.Always,
            "Used by divco itself, to try a GPU in a separate process."
        )
        {
            number,
        };
        command.Hidden = true;
        return command.WithAction(invoke, (arguments, _, _) =>
        {
            GpuTest.RunHere(arguments.GetValue(number));
            return Task.FromResult(ExitCode.Ok);
        });
    }

    /// <exception cref="TorchUnusableException">The user has named a libtorch that can't be loaded.</exception>
    private static async Task<(TorchInstallation? Libtorch, WayReport Report)> TestLibtorchAsync(
        GpuDriver driver,
        CancellationToken cancel
    )
    {
        try
        {
            await BuiltInHalf.LoadLibtorchAsync().WaitAsync(cancel);
        }
        catch (TorchUnusableException e) when (!TorchInstallation.IsNamed)
        {
            return (null, WayReport.ForMissing(e.Message));
        }

        var libtorch = TorchInstallation.Current;
        var report = WayReport.ForInstalled(libtorch, libtorch.Cuda);
        if (driver.Gpus.Count > 0)
        {
            List<string> problems = [.. DeviceSlot.FindProblems(driver, libtorch.Cuda, $"{libtorch}")];
            report =
                problems.Count == 0
                    ? await report.TestAsync(driver.Gpus, gpu => GpuTest.RunAsync(gpu, _timeout, cancel))
                    : report with
                    {
                        Blockers = problems,
                    };
        }

        return (libtorch, report with { Blockers = [.. report.Blockers, .. libtorch.MissingLibraries()] });
    }

    private static async Task<(StepPython? Python, WayReport Report)> TestPythonAsync(
        GpuDriver driver,
        CancellationToken cancel
    )
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(_importTimeout);
        StepPython python;
        try
        {
            python = await Task.Run(() => ChildGpuTest.DescribePython(driver.Gpus.Count, deadline.Token), cancel);
        }
        catch (Exception e) when (e is ChildException or OperationCanceledException && !cancel.IsCancellationRequested)
        {
            var late = $"{ChildEnvironment.Python} didn't import PyTorch within {_importTimeout.TotalMinutes} minutes";
            return (null, WayReport.ForMissing(deadline.IsCancellationRequested ? late : e.Message.Split('\n')[0]));
        }

        var report = WayReport.ForInstalled(python, python.Cuda);
        report = await report.TestAsync(driver.Gpus, gpu => TrainingHalf.Loop.TestAsync(gpu, _timeout, cancel));
        if (report.Working.Count > 1 && python.NcclProblem is { } problem)
        {
            report = report with
            {
                Blockers = [.. report.Blockers, $"{problem}; until then, GPUs use the slower gRPC"],
            };
        }

        return (python, report);
    }

    private static void WriteDevices(GpuDriver driver, long?[] usedBytes, TextWriter output)
    {
        foreach (var gpu in driver.Gpus)
        {
            var used = usedBytes[gpu.Number] is { } bytes ? $"{bytes / Gibi:0.0} of " : "";
            output.WriteLine(
                $"cuda:{gpu.Number}  {gpu.Model}, {used}{gpu.MemoryBytes / Gibi:0.0} GiB, compute capability {gpu.ComputeCapability}, {GpuNames.Of(gpu.Id)}"
            );
        }

        output.WriteLine($"cpu     {Environment.ProcessorCount} threads, {Processor.Model}");
        output.WriteLine($"driver  {driver.Missing ?? $"runs CUDA up to {driver.Cuda}"}");
    }

    /// <summary>Returns the driver's GPUs, and the memory in use on each.</summary>
    /// <exception cref="CommandException">The driver doesn't answer.</exception>
    private static async Task<(GpuDriver Driver, long?[] UsedBytes)> ReadDriverAsync(CancellationToken cancel)
    {
        try
        {
            return await Task.Run(Read, cancel).WaitAsync(_timeout, cancel);
        }
        catch (TimeoutException)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"the GPU driver did not answer within {_timeout.TotalSeconds} s; check it with nvidia-smi"
            );
        }

        static (GpuDriver, long?[]) Read()
        {
            var driver = GpuDriver.Read();
            return (driver, [.. driver.Gpus.Select(gpu => Nvml.ReadUsedBytes(gpu.Id))]);
        }
    }

    private static object ToJson(
        GpuDriver driver,
        long?[] usedBytes,
        TorchInstallation? libtorch,
        StepPython? python,
        WayReport builtIn,
        WayReport steps
    ) =>
        new
        {
            gpus = driver.Gpus.Select(gpu => new
            {
                gpu.Number,
                id = $"GPU-{gpu.Id}",
                gpu.Model,
                gpu.MemoryBytes,
                memory_used_bytes = usedBytes[gpu.Number],
                compute_capability = $"{gpu.ComputeCapability}",
                trains_built_in_tasks = builtIn.Working.Contains(gpu),
                trains_steps = steps.Working.Contains(gpu),
            }),
            cpu = new { threads = Environment.ProcessorCount, Processor.Model },
            driver = driver.Cuda?.ToString(),
            libtorch = libtorch is null
                ? null
                : new
                {
                    libtorch.Folder,
                    libtorch.Version,
                    cuda = libtorch.Cuda?.ToString(),
                    is_complete = !libtorch.MissingLibraries().Any(),
                },
            python,
            blockers = new[] { driver.Missing }
                .OfType<string>()
                .Concat(new[] { builtIn, steps }.SelectMany(way => way.IsInstalled ? way.Blockers : [way.Software])),
        };
}
