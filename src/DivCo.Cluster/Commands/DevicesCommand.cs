using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Training.Rules;
using DivCo.Training.Torch;

namespace DivCo.Cluster.Commands;

/// <summary>
/// The command <c>divco-server devices</c>: shows which devices of this machine can run trials, and why a GPU can't be used. The command needs no
/// cluster.
/// </summary>
internal static class DevicesCommand
{
    private const double Gibi = 1L << 30;

    private static readonly Option<string> _output = OfflineCommand.Output();
    private static readonly Option<bool> _try = new("--try")
    {
        Description = "Also compute something on each GPU: takes some seconds",
    };

    public static Command Create() =>
        new Command(
            "devices",
            "Show the GPUs of this machine, its driver and its libtorch, and why a GPU cannot be used."
        )
        {
            _output,
            _try,
        }.WithAction(Run);

    private static void Run(ParseResult parsed, CancellationToken cancel)
    {
        var driver = GpuDriver.Read();
        var (libtorch, missing) = Find();
        var obstacles = FindProblems(driver, libtorch, missing).ToList();
        var unusable = obstacles.FirstOrDefault();
        if (obstacles.Count == 0)
        {
            // This machine can train on GPUs. Still report smaller problems, which affect only some kernels or some GPUs.
            obstacles.AddRange(libtorch!.MissingLibraries());
            obstacles.AddRange(parsed.GetValue(_try) ? driver.Gpus.Select(TestGpu).OfType<string>() : []);
        }

        if (parsed.GetValue(_output) == "json")
        {
            Console.Out.WriteLine(ToJson(driver, libtorch, unusable, obstacles).ToJsonString());
            return;
        }

        foreach (var gpu in driver.Gpus)
        {
            var used = Nvml.Read(gpu.Id) is { } reading ? $"{reading.UsedBytes / Gibi:0.0} of " : "";
            Console.Out.WriteLine(
                $"cuda:{gpu.Number}  {gpu.Model}, {used}{gpu.MemoryBytes / Gibi:0.0} GiB, compute capability {gpu.ComputeCapability}, GPU-{gpu.Id}"
            );
        }

        Console.Out.WriteLine($"cpu     {Environment.ProcessorCount} threads, {Processor.Model}");
        Console.Out.WriteLine($"driver  {(driver.Cuda is { } cuda ? $"runs CUDA up to {cuda}" : "none")}");
        Console.Out.WriteLine(
            $"torch   {(libtorch is null ? "none" : $"{libtorch}, for {(libtorch.Cuda is { } built ? $"CUDA {built}" : "CPUs")}")}"
        );
        Console.Out.WriteLine($"--devices all uses {(unusable is null ? "the GPUs" : "CPU threads")}");
        if (unusable is null)
        {
            Console.Out.WriteLine($"{SpeedAdvice.Precision}");
        }
        else if (SpeedAdvice.Instructions is { } advice)
        {
            Console.Out.WriteLine(advice);
        }

        if (obstacles.Count > 0)
        {
            Console.Out.WriteLine("to train on GPUs, fix this first:");
            obstacles.ForEach(obstacle => Console.Out.WriteLine($"  {obstacle}"));
        }
    }

    /// <summary>Returns all problems that prevent training on this machine's GPUs, each with its solution.</summary>
    /// <param name="missing">The reason why libtorch wasn't found. Null if libtorch was found.</param>
    internal static IEnumerable<string> FindProblems(GpuDriver driver, TorchInstallation? libtorch, string? missing) =>
        libtorch is null
            ? ((string?[])[driver.Missing, missing]).OfType<string>()
            : DeviceSlot.FindProblems(driver, libtorch.Cuda, $"{libtorch}");

    /// <summary>Tests a GPU by computing something on it. Returns the error, or null if the GPU works.</summary>
    private static string? TestGpu(Gpu gpu)
    {
        try
        {
            _ = ComputeDevice.OpenGpu(gpu.Number, gpu.Hardware);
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
            return (TorchInstallation.Current, null);
        }
        catch (TorchUnusableException e)
        {
            return (null, e.Message);
        }
    }

    private static JsonObject ToJson(
        GpuDriver driver,
        TorchInstallation? libtorch,
        string? unusable,
        IEnumerable<string> obstacles
    ) =>
        new()
        {
            ["gpus"] = new JsonArray([
                .. driver.Gpus.Select(gpu => new JsonObject
                {
                    ["number"] = gpu.Number,
                    ["id"] = $"GPU-{gpu.Id}",
                    ["model"] = gpu.Model,
                    ["memory_bytes"] = gpu.MemoryBytes,
                    ["memory_used_bytes"] = Nvml.Read(gpu.Id)?.UsedBytes,
                    ["compute_capability"] = $"{gpu.ComputeCapability}",
                }),
            ]),
            ["cpu"] = new JsonObject { ["threads"] = Environment.ProcessorCount, ["model"] = Processor.Model },
            ["driver"] = driver.Cuda is { } cuda ? $"{cuda}" : null,
            ["libtorch"] = libtorch is null
                ? null
                : new JsonObject
                {
                    ["folder"] = libtorch.Folder,
                    ["version"] = libtorch.Version,
                    ["cuda"] = libtorch.Cuda is { } built ? $"{built}" : null,
                },
            ["gpus_unusable"] = unusable,
            ["obstacles"] = new JsonArray([.. obstacles.Select(obstacle => JsonValue.Create(obstacle))]),
        };
}
