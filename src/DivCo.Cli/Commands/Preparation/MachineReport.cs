using DivCo.Cli.Output;
using DivCo.Cluster.Options;
using DivCo.Training.Rules;
using DivCo.Training.Torch;

namespace DivCo.Cli.Commands;

/// <summary><c>divco devices --here</c>: shows which devices of this machine can run trials, and why a GPU can't be used.</summary>
internal static class MachineReport
{
    private const double Gibi = 1L << 30;

    public static ExitCode Write(Terminal terminal)
    {
        var driver = GpuDriver.Read();
        var (libtorch, missing) = Find();
        var obstacles = FindProblems(driver, libtorch, missing).ToList();
        var unusable = obstacles.FirstOrDefault();
        var code = libtorch is null ? ExitCode.Failed : ExitCode.Ok;
        if (obstacles.Count == 0)
        {
            // This machine can train on GPUs. Still report problems that affect only some GPUs or some kernels.
            obstacles.AddRange(driver.Gpus.Select(TestGpu).OfType<string>());
            code = obstacles.Count > 0 ? ExitCode.Failed : code;
            obstacles.AddRange(libtorch!.MissingLibraries());
        }

        if (terminal.Json)
        {
            terminal.WriteJson(ToJson(driver, libtorch, unusable, obstacles));
            return code;
        }

        foreach (var gpu in driver.Gpus)
        {
            var used = Nvml.ReadUsedBytes(gpu.Id) is { } bytes ? $"{bytes / Gibi:0.0} of " : "";
            terminal.Out.WriteLine(
                $"cuda:{gpu.Number}  {gpu.Model}, {used}{gpu.MemoryBytes / Gibi:0.0} GiB, compute capability {gpu.ComputeCapability}, GPU-{gpu.Id}"
            );
        }

        terminal.Out.WriteLine($"cpu     {Environment.ProcessorCount} threads, {Processor.Model}");
        terminal.Out.WriteLine($"driver  {(driver.Cuda is { } cuda ? $"runs CUDA up to {cuda}" : "none")}");
        if (libtorch is null)
        {
            throw new TorchUnusableException(string.Join('\n', obstacles));
        }

        terminal.Out.WriteLine($"torch   {libtorch}, for {(libtorch.Cuda is { } built ? $"CUDA {built}" : "CPUs")}");
        terminal.Out.WriteLine($"--devices all uses {(unusable is null ? "the GPUs" : "CPU threads")}");
        if (unusable is not null && CpuInstructions.Advice is { } advice)
        {
            terminal.Out.WriteLine(advice);
        }

        if (obstacles.Count > 0)
        {
            terminal.Out.WriteLine("to train on GPUs, fix this first:");
            obstacles.ForEach(obstacle => terminal.Out.WriteLine($"  {obstacle}"));
        }

        return code;
    }

    /// <summary>Returns all problems that prevent training on this machine's GPUs, each with its solution.</summary>
    /// <param name="missing">The reason why libtorch can't be loaded. Null if it can.</param>
    private static IEnumerable<string> FindProblems(GpuDriver driver, TorchInstallation? libtorch, string? missing) =>
        libtorch is null
            ? ((string?[])[driver.Missing, missing]).OfType<string>()
            : DeviceSlot.FindProblems(driver, libtorch.Cuda, $"{libtorch}");

    /// <summary>Tests a GPU by computing something on it. Returns the error, or null if the GPU works.</summary>
    private static string? TestGpu(Gpu gpu)
    {
        try
        {
            _ = gpu.Open();
            return null;
        }
        catch (TorchUnusableException e)
        {
            return e.Message;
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
                memory_used_bytes = Nvml.ReadUsedBytes(gpu.Id),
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
                },
            gpus_unusable = unusable,
            obstacles,
        };
}
