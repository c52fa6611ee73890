using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;

namespace DivCo.Cluster.ChildProcesses;

/// <summary>The test of one file that was exported from PyTorch. It uses the CPU, and no settings of a trial.</summary>
internal sealed record NetworkTest(string Path, NetworkUse Use)
{
    /// <summary>Runs the test in a child process, unless it has passed before.</summary>
    /// <returns>The <see cref="NetworkVerdict.Error"/>.</returns>
    public async Task<string?> FindErrorAsync(CancellationToken cancel) =>
        (await NetworkInspection.RunAsync([this], comparison: null, cancel)).Verdicts[0].Error;

    /// <summary>Describes the inputs of the test by their content. Null if the file can't be read.</summary>
    public string? CreateKey() => CheckCache.HashFile(Path) is { } sha256 ? $"test {Use} {sha256}" : null;

    /// <summary>Runs the test in this process, which libtorch aborts if it can't compile the network.</summary>
    public NetworkVerdict RunHere()
    {
        try
        {
            var reasons = NetworkCheck.Run(Path, Use);
            return new(
                Error: null,
                [.. (reasons?.Split('\n') ?? []).Select(reason => $"GPUs cannot train it: {reason}")]
            );
        }
        catch (Exception e) when (e is ExportedNetworkException or IOException or UnauthorizedAccessException)
        {
            return new(e.Message, []);
        }
    }
}
