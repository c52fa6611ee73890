using System.CommandLine;
using System.Runtime.InteropServices;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>Opens the checkpoint and the device of a command that runs a built-in task's generator.</summary>
internal static class Inference
{
    /// <summary>With a GPU, a few threads prepare and write images while it computes.</summary>
    private const int GpuThreads = 8;

    /// <summary>Opens the device and the checkpoint that a command names, and calls <paramref name="use"/>.</summary>
    /// <param name="adviceForLoops">The second half of the error for a trial that has trained a loop.</param>
    public static async Task<ExitCode> RunAsync(
        ParseResult arguments,
        Terminal terminal,
        Action<TrainedGenerator> use,
        string adviceForLoops,
        CancellationToken cancel
    )
    {
        var required = new RequiredWay(
            TrainingWay.BuiltIn,
            $"{arguments.CommandResult.Command.Name} is only for the built-in tasks, but {arguments.GetValue(Arguments.Checkpoint)} has trained your own loop; {adviceForLoops}"
        );
        var isOnGpu = false;
        try
        {
            return await OfflineCheckpoint.UseAsync(arguments, terminal, TestAndUse, cancel, required: required);
        }
        catch (UsageException e)
        {
            throw new CommandException(ExitCode.Usage, [.. e.Errors]);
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

        void TestAndUse(OfflineCheckpoint checkpoint)
        {
            // With the instructions of the training, images and metrics have the bits that the trial has reported.
            CpuInstructions.Select(checkpoint.Manifest.HardwareClass);
            var (device, runner) = OpenDeviceAsync(arguments, terminal, cancel).GetAwaiter().GetResult();
            isOnGpu = !device.IsCpu;
            var located = checkpoint.LocateImages(arguments.GetValue(Arguments.Dataset));
            use(
                new(located.Folder, located.Manifest, located.Config, device, runner)
                {
                    OpenDataset = located.OpenDataset,
                    WriteNotice = terminal.WriteNotice,
                }
            );
        }
    }

    /// <summary>Opens the device that a command names, and returns it with a runner that has the right number of threads.</summary>
    public static async Task<(LibtorchDevice Device, BatchRunner Runner)> OpenDeviceAsync(
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var choice = ReadDeviceChoice(arguments);
        var device = await LocalMachine.OpenDeviceAsync(choice, terminal, cancel);
        var cores = choice.IsDefinite && !choice.NeedsGpus ? choice.Threads : Environment.ProcessorCount;
        var threads = device.IsCpu ? cores : Math.Min(cores, GpuThreads);
        return (device, new BatchRunner(threads, cancel) { Progress = terminal.ShowProgress });
    }

    /// <exception cref="CommandException">The command names several GPUs.</exception>
    private static DeviceChoice ReadDeviceChoice(ParseResult arguments)
    {
        var choice = arguments.GetValue(Arguments.OneDevice) ?? DeviceChoice.All;
        return choice.Gpus.Count <= 1
            ? choice
            : throw new CommandException(
                ExitCode.Usage,
                $"--devices {choice}: this command uses one GPU; name one, such as cuda:{choice.Gpus[0]}"
            );
    }
}
