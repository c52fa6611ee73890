using System.ComponentModel;
using DivCo.Children;
using DivCo.Platform;
using DivCo.Tasks.Torch;

namespace DivCo.Workers;

/// <summary>The test of one GPU in a child process. A broken GPU can abort or block the process that opens it.</summary>
public static class GpuTest
{
    /// <summary>The hidden command that calls <see cref="RunHere"/>.</summary>
    public const string Command = "test-gpu";

    /// <summary>The limit for a test that a server's start waits for. It's less than the time that a supervisor gives that start.</summary>
    public static readonly TimeSpan LongestAtStart = TimeSpan.FromSeconds(90);

    /// <summary>Returns why a GPU can't be used. Null if it works.</summary>
    public static async Task<GpuTestFailure?> RunAsync(Gpu gpu, TimeSpan limit, CancellationToken cancel)
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(limit);
        try
        {
            var result = await ChildProcess.RunAsync([Command, $"{gpu.Number}"], [], deadline.Token, gpu.Id);
            return result.ExitCode == 0 ? null : new(DescribeFailure(gpu, result));
        }
        catch (OperationCanceledException) when (!cancel.IsCancellationRequested)
        {
            return DescribeHang(gpu, limit);
        }
        catch (Win32Exception e)
        {
            return new($"the test of {gpu} didn't start: {e.Message}");
        }
    }

    /// <summary>Like <see cref="RunAsync"/>, but with the PyTorch of users' steps instead of libtorch.</summary>
    public static GpuTestFailure? RunInPython(Gpu gpu, TimeSpan limit, CancellationToken cancel)
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(limit);
        try
        {
            return ChildGpuTest.Run(gpu.Id, deadline.Token) is { } failure
                ? new($"{gpu} failed its test: {failure}")
                : null;
        }
        catch (OperationCanceledException) when (!cancel.IsCancellationRequested)
        {
            return DescribeHang(gpu, limit);
        }
    }

    /// <summary>Computes on the only GPU that this process sees.</summary>
    /// <param name="number">The user's number of that GPU, for messages.</param>
    /// <exception cref="TorchUnusableException">The GPU is gone, or doesn't compute correctly.</exception>
    public static void RunHere(int number)
    {
        var driver = GpuDriver.Read();
        if (driver.Gpus is not [var gpu, ..])
        {
            throw new TorchUnusableException($"cuda:{number} is gone: {driver.Missing}");
        }

        TorchRuntime.Initialise();
        _ = LibtorchDevice.Open(gpu with { Number = number }).HardwareClass; // runs the kernels of a training, as a server does
    }

    private static GpuTestFailure DescribeHang(Gpu gpu, TimeSpan limit) =>
        new($"{gpu} didn't finish its test within {limit.TotalSeconds:0} s; check it with nvidia-smi", HasHung: true);

    private static string DescribeFailure(Gpu gpu, ChildResult result)
    {
        if (result.Messages is [var message, ..])
        {
            return message;
        }

        var fault = result
            .Errors.Split('\n')
            .FirstOrDefault(line => line.Contains(" error", StringComparison.Ordinal))
            ?.Trim();
        return $"the test of {gpu} ended with code {result.ExitCode}: {fault ?? "libtorch gives no reason"}";
    }
}
