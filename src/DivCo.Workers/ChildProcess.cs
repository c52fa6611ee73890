using System.Diagnostics;
using DivCo.Platform;

namespace DivCo.Workers;

/// <summary>Runner for commands in a separate process, whose crash the caller must survive.</summary>
public static class ChildProcess
{
    /// <summary>The path of divco.</summary>
    public static string Program => Path.Combine(AppContext.BaseDirectory, "divco");

    /// <summary>Runs a command to its end. If the caller cancels, the process is killed.</summary>
    /// <param name="input">Bytes that the command reads from standard input.</param>
    /// <param name="onlyGpu">UUID of the only GPU that the command sees. Null for the GPUs of the user.</param>
    public static Task<ChildResult> RunAsync(
        string[] arguments,
        byte[] input,
        CancellationToken cancel,
        Guid? onlyGpu = null
    )
    {
        var start = new ProcessStartInfo(Program, arguments);
        if (onlyGpu is not null)
        {
            start.Environment["CUDA_VISIBLE_DEVICES"] = GpuNames.Of(onlyGpu.Value);
        }

        return RunAsync(start, input, cancel);
    }

    /// <summary>Runs any program to its end. If the caller cancels or exits, the process is killed.</summary>
    /// <exception cref="System.ComponentModel.Win32Exception">The program can't be started.</exception>
    public static async Task<ChildResult> RunAsync(ProcessStartInfo start, byte[] input, CancellationToken cancel)
    {
        start.KillOnParentExit = true;
        start.RedirectStandardInput = true;
        start.RedirectStandardOutput = true;
        start.RedirectStandardError = true;
        using var process = Process.Start(start)!;
        try
        {
            var output = process.StandardOutput.ReadToEndAsync(cancel);
            var errors = process.StandardError.ReadToEndAsync(cancel);
            try
            {
                await process.StandardInput.BaseStream.WriteAsync(input, cancel);
                process.StandardInput.Close();
            }
            catch (IOException)
            {
                // The process ended without reading its input. Its exit code and its error output give the reason.
            }

            await process.WaitForExitAsync(cancel);
            return new ChildResult(process.ExitCode, await output, await errors);
        }
        finally
        {
            process.Kill(entireProcessTree: true); // does nothing if the process has already exited
        }
    }
}

public sealed record ChildResult(int ExitCode, string Output, string Errors)
{
    private const string Ours = "divco: ";

    /// <summary>The errors that the command itself has printed.</summary>
    public List<string> Messages =>
        [.. Lines.Where(line => line.StartsWith(Ours, StringComparison.Ordinal)).Select(line => line[Ours.Length..])];

    private string[] Lines =>
        Errors.Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);
}
