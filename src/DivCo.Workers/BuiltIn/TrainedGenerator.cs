using System.CommandLine;
using System.Runtime.InteropServices;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Workers;

/// <summary>A checkpoint whose generator a command runs, with the device and the threads for that.</summary>
internal sealed record Inference(OfflineCheckpoint Checkpoint, ComputeDevice Device, BatchRunner Runner)
{
    /// <summary>With a GPU, a few threads prepare and write images while it computes.</summary>
    private const int GpuThreads = 8;

    private long MemoryBytes =>
        Device == ComputeDevice.Cpu ? HostMemory.Bytes : GpuDriver.Start([]).Gpus[0].MemoryBytes;

    private long WeightBytes => Checkpoint.Manifest.Files[CheckpointFolder.WeightsFile].Bytes;

    /// <summary>Opens the device and the checkpoint that a command names, and calls <paramref name="use"/>.</summary>
    /// <param name="adviceForLoops">The second half of the error for a trial that has trained a loop.</param>
    public static async Task<ExitCode> RunAsync(
        ParseResult arguments,
        Terminal terminal,
        Action<Inference> use,
        string adviceForLoops,
        CancellationToken cancel
    )
    {
        var isOnGpu = false;
        try
        {
            return await OfflineCheckpoint.UseAsync(arguments, terminal, TestAndUse, cancel, refuseLoop: RefuseLoop);
        }
        catch (GpuOutOfMemoryException e)
        {
            throw new CommandException(
                ExitCode.Failed,
                e.Message,
                "nothing that was computed since then is kept; free the GPU's memory, or use --devices cpu"
            );
        }
        catch (Exception e) when (e is ExternalException or TrainingConfigException && isOnGpu)
        {
            throw new CommandException(
                ExitCode.Failed,
                TorchError.Describe(e),
                "to compute without the GPU, use --devices cpu"
            );
        }

        CommandException RefuseLoop() =>
            new(
                ExitCode.Usage,
                $"{arguments.CommandResult.Command.Name} is only for the built-in tasks, but {arguments.GetValue(Arguments.Checkpoint)} has trained your own loop; {adviceForLoops}"
            );

        void TestAndUse(OfflineCheckpoint checkpoint)
        {
            // With the instructions of the training, images and metrics have the bits that the trial has reported.
            CpuInstructions.Select(checkpoint.Manifest.HardwareClass);
            var (device, runner) = OpenDeviceAsync(arguments, terminal, cancel).GetAwaiter().GetResult();
            isOnGpu = device != ComputeDevice.Cpu;
            use(new Inference(checkpoint.LocateImages(arguments.GetValue(Arguments.Dataset)), device, runner));
        }
    }

    /// <summary>Opens the device that a command names, and returns it with a runner that has the right number of threads.</summary>
    public static async Task<(ComputeDevice Device, BatchRunner Runner)> OpenDeviceAsync(
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var choice = ReadDeviceChoice(arguments);
        var device = await LocalMachine.OpenDeviceAsync(choice, terminal, cancel);
        var cores = choice.IsDefinite && !choice.NeedsGpus ? choice.Threads : Environment.ProcessorCount;
        var threads = device == ComputeDevice.Cpu ? cores : Math.Min(cores, GpuThreads);
        return (device, new BatchRunner(threads, cancel) { Progress = terminal.ShowProgress });
    }

    /// <exception cref="CommandException">The command names several GPUs.</exception>
    public static DeviceChoice ReadDeviceChoice(ParseResult arguments)
    {
        var choice = arguments.GetValue(Arguments.OneDevice) ?? DeviceChoice.All;
        return choice.Gpus.Count <= 1
            ? choice
            : throw new CommandException(
                ExitCode.Usage,
                $"--devices {choice}: this command uses one GPU; name one, such as cuda:{choice.Gpus[0]}"
            );
    }

    /// <summary>Returns a runner with as many threads as fit into half of the device's memory.</summary>
    /// <param name="pixels">Number of pixels that a thread generates at once.</param>
    /// <inheritdoc cref="BatchRunner.CheckMemory"/>
    public BatchRunner FitIntoMemory(long pixels, string work, string advice = "use a device with more memory")
    {
        var memory = MemoryBytes;
        var weights = WeightBytes;
        var batch = pixels * ImageGenerator.EstimateBytesPerPixel(Checkpoint.Config);
        BatchRunner.CheckMemory(weights + batch, memory, work, advice);
        return Runner with { Threads = (int)Math.Clamp((memory - weights) / 2 / batch, 1, Runner.Threads) };
    }
}
