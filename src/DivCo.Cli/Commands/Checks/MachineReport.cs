using System.CommandLine;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.ChildProcesses;
using DivCo.Cluster.Hardware;
using DivCo.Training.Hardware;
using DivCo.Training.Torch;

namespace DivCo.Cli.Commands;

/// <summary><c>divco devices --here</c>: shows which devices of this machine can run trials, and why a GPU can't be used.</summary>
internal static class MachineReport
{
    private const double Gibi = 1L << 30;

    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(90);

    public static async Task<ExitCode> WriteAsync(Terminal terminal, CancellationToken cancel)
    {
        var (driver, usedBytes) = await ReadDriverAsync(cancel);
        var (libtorch, missing) = await Computation.RunAsync(Find, cancel);
        var obstacles = FindProblems(driver, libtorch, missing).ToList();
        var unusable = obstacles.FirstOrDefault();
        var code = libtorch is null && TorchInstallation.IsNamed ? ExitCode.Failed : ExitCode.Ok;
        if (obstacles.Count == 0)
        {
            // This machine can train on GPUs. Still report problems that affect only some of them.
            var failures = await Task.WhenAll(driver.Gpus.Select(gpu => GpuTest.RunAsync(gpu, _timeout, cancel)));
            obstacles.AddRange(failures.OfType<GpuTestFailure>().Select(failure => failure.Message));
            code = obstacles.Count > 0 ? ExitCode.Failed : code;
        }

        obstacles.AddRange(libtorch?.MissingLibraries() ?? []);
        if (terminal.Json)
        {
            terminal.WriteJson(ToJson(driver, usedBytes, libtorch, unusable, obstacles));
            return code;
        }

        foreach (var gpu in driver.Gpus)
        {
            var used = usedBytes[gpu.Number] is { } bytes ? $"{bytes / Gibi:0.0} of " : "";
            terminal.Out.WriteLine(
                $"cuda:{gpu.Number}  {gpu.Model}, {used}{gpu.MemoryBytes / Gibi:0.0} GiB, compute capability {gpu.ComputeCapability}, GPU-{gpu.Id}"
            );
        }

        terminal.Out.WriteLine($"cpu     {Environment.ProcessorCount} threads, {Processor.Model}");
        terminal.Out.WriteLine($"driver  {(driver.Cuda is { } cuda ? $"runs CUDA up to {cuda}" : "none")}");
        if (libtorch is null && TorchInstallation.IsNamed)
        {
            throw new TorchUnusableException(string.Join('\n', obstacles));
        }

        if (libtorch is null)
        {
            terminal.Out.WriteLine($"torch   none for the built-in tasks: {missing}");
            terminal.Out.WriteLine(
                $"steps in Python need only their own PyTorch; for them, --devices all uses {(driver.Missing is null ? "the GPUs" : "CPU threads")}"
            );
            if (driver.Missing is not null)
            {
                terminal.Out.WriteLine($"to train on GPUs, fix this first:\n  {driver.Missing}");
            }

            return code;
        }

        terminal.Out.WriteLine($"torch   {libtorch}, for {(libtorch.Cuda is { } built ? $"CUDA {built}" : "CPUs")}");
        terminal.Out.WriteLine($"--devices all uses {(unusable is null ? "the GPUs" : "CPU threads")}");
        if (unusable is not null && CpuInstructions.Advice is { } advice)
        {
            terminal.Out.WriteLine(advice);
        }

        if (unusable is not null && driver.Missing is null)
        {
            terminal.Out.WriteLine("steps in Python use the GPUs anyway, with their own PyTorch");
        }

        if (obstacles.Count > 0)
        {
            var ready = unusable is null ? "" : "ready to train on CPUs; ";
            terminal.Out.WriteLine($"{ready}to train on GPUs, fix this first:");
            obstacles.ForEach(obstacle => terminal.Out.WriteLine($"  {obstacle}"));
        }

        return code;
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

    /// <summary>Returns all problems that prevent training on this machine's GPUs, each with its solution.</summary>
    /// <param name="missing">The reason why libtorch can't be loaded. Null if it can.</param>
    private static IEnumerable<string> FindProblems(GpuDriver driver, TorchInstallation? libtorch, string? missing) =>
        libtorch is null
            ? ((string?[])[driver.Missing, missing]).OfType<string>()
            : DeviceSlot.FindProblems(driver, libtorch.Cuda, $"{libtorch}");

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

    private static (TorchInstallation? Found, string? Missing) Find()
    {
        try
        {
            TorchRuntime.Initialise();
            return (TorchInstallation.Current, null);
        }
        catch (TorchUnusableException e)
        {
            return (null, e.Message);
        }
    }

    private static object ToJson(
        GpuDriver driver,
        long?[] usedBytes,
        TorchInstallation? libtorch,
        string? unusable,
        List<string> obstacles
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
            gpus_unusable = unusable,
            obstacles,
        };
}
