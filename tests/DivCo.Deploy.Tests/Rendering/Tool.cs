using System.Diagnostics;

namespace DivCo.Deploy.Tests.Rendering;

/// <summary>External programs that the tests need. If a program is missing, the test is skipped, or fails if CI=true.</summary>
internal static class Tool
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(2);

    /// <exception cref="InvalidOperationException">
    /// The program is missing or its exit code isn't 0. The exception's message contains the program's output.
    /// </exception>
    public static async Task<string> Run(
        string program,
        IEnumerable<string> arguments,
        string input = "",
        string? folder = null
    )
    {
        var start = new ProcessStartInfo(program, arguments)
        {
            WorkingDirectory = folder ?? "",
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        using var deadline = new CancellationTokenSource(_timeout);
        using var process = Start(start);
        var errors = process.StandardError.ReadToEndAsync(deadline.Token);
        var output = process.StandardOutput.ReadToEndAsync(deadline.Token);
        try
        {
            await process.StandardInput.WriteAsync(input.AsMemory(), deadline.Token);
            process.StandardInput.Close();
            await process.WaitForExitAsync(deadline.Token);
        }
        catch (OperationCanceledException)
        {
            process.Kill(entireProcessTree: true);
            throw new InvalidOperationException(
                $"{program} {string.Join(' ', arguments)}: has not ended within {_timeout}"
            );
        }

        return process.ExitCode == 0
            ? await output
            : throw new InvalidOperationException(
                $"{program} {string.Join(' ', arguments)}: exit code {process.ExitCode}: {await errors}{await output}"
            );
    }

    /// <summary>Skips the running test for the given reason, or fails it if CI=true. Does nothing if the reason is null.</summary>
    public static void SkipIfMissing(string? skipReason)
    {
        if (skipReason is not null)
        {
            Assert.True(Environment.GetEnvironmentVariable("CI") != "true", skipReason);
            Assert.Skip(skipReason);
        }
    }

    private static Process Start(ProcessStartInfo start)
    {
        try
        {
            return Process.Start(start)!;
        }
        catch (System.ComponentModel.Win32Exception e)
        {
            throw new InvalidOperationException($"{start.FileName}: {e.Message}", e);
        }
    }
}
