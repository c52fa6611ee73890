using System.CommandLine;
using DivCo.Training.Tasks.Exported;

namespace DivCo.Cluster.Commands;

/// <summary>
/// The command <c>divco-server check-network</c>: tests a network that was exported from PyTorch. The
/// test runs in a child process, because libtorch aborts the process if it can't compile the network.
/// </summary>
internal static class CheckNetworkCommand
{
    private const string Name = "check-network";
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(2);
    private static readonly Argument<string> _file = new("file") { Description = "File that torch.export.save wrote" };
    private static readonly Option<bool> _here = new("--here")
    {
        Description = "Test the network in this process",
        Hidden = true,
    };

    public static Command Create() =>
        new Command(Name, "Test a generator or discriminator that was exported from PyTorch.")
        {
            _file,
            _here,
        }.WithAction(
            (parsed, cancel) =>
            {
                var path = parsed.GetValue(_file)!;
                if (parsed.GetValue(_here))
                {
                    Try(path);
                }
                else
                {
                    var (error, remark) = TryAsync(path, cancel).GetAwaiter().GetResult();
                    if (error is not null)
                    {
                        throw new OfflineException(error);
                    }

                    Console.Out.Write(remark);
                }
            }
        );

    /// <summary>Tests a network in a child process.</summary>
    /// <returns>
    /// Trouble: the reasons why the network can't be trained, or null if it can. Each line completes a sentence that starts with the file's name.
    /// Remark: the reasons why only CPUs can train the network. Empty if GPUs can train it too.
    /// </returns>
    public static async Task<(string? Error, string Remark)> TryAsync(string path, CancellationToken cancel)
    {
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        timeout.CancelAfter(_timeout);
        try
        {
            var end = await ChildProcess.RunAsync([Name, "--here", path], "", dataRoot: null, timeout.Token);
            return end.ExitCode == 0 ? (null, end.Output) : (DescribeFailure(end.ExitCode, end.Errors), "");
        }
        catch (OperationCanceledException) when (!cancel.IsCancellationRequested)
        {
            return (
                $"two calls and a gradient take longer than {_timeout.TotalMinutes} minutes; make the network smaller",
                ""
            );
        }
    }

    /// <summary>Returns why a test failed: the test's own messages, or libtorch's output if libtorch aborted the process.</summary>
    internal static string DescribeFailure(int exitCode, string stderr)
    {
        const string Ours = "divco: ";
        var lines = stderr.Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);
        var messages = lines
            .Where(line => line.StartsWith(Ours, StringComparison.Ordinal))
            .Select(line => line[Ours.Length..]);
        return messages.Any()
            ? string.Join('\n', messages)
            : $"libtorch cannot compile it and ended with code {exitCode}: {lines.FirstOrDefault(line => line.Length > 0 && !line.StartsWith("terminate called", StringComparison.Ordinal)) ?? "it gives no reason"}";
    }

    private static void Try(string path)
    {
        try
        {
            foreach (var onGpus in NetworkCheck.Run(path)?.Split('\n') ?? [])
            {
                Console.Out.WriteLine($"GPUs cannot train it: {onGpus}");
            }
        }
        catch (ExportedNetworkException e)
        {
            throw new OfflineException(e.Message, e);
        }
    }
}
