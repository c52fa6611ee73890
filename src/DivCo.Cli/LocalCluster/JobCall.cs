using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using System.Text.RegularExpressions;
using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;

namespace DivCo.Cli.LocalCluster;

/// <summary>A job's note of the sweep that one of its command lines trains. It outlasts a requeue, after which the files may have been edited.</summary>
/// <param name="Restarts">The <see cref="SlurmJob.Restarts"/> when the command line last began.</param>
/// <param name="SweepId">Null until a sweep has started.</param>
/// <param name="IsRepeated">True if the job has run the command line twice without a requeue, as a loop over folds does. It then has no single sweep.</param>
internal sealed partial record JobCall(int Restarts, string? SweepId, bool IsRepeated)
{
    private const int MaxBytes = 1000;

    /// <summary>Returns the sweep that the command line has left unfinished before a requeue. Null if there is none, or if it may mean another one.</summary>
    public Sweep? FindSweep(ResultsLayout results)
    {
        // After a sweep has succeeded or failed, the job's script may go on to the next fold.
        var sweep = IsRepeated || SweepId is null ? null : new ResultsReader(results.Root).FindSweep(SweepId);
        return sweep?.Status.State is State.Succeeded or State.Failed ? null : sweep;
    }

    /// <summary>Returns the note of a command line that begins now.</summary>
    /// <param name="earlier">Null if the job hasn't run it yet.</param>
    public static JobCall Begin(JobCall? earlier, int restarts) =>
        new(restarts, earlier?.SweepId, earlier is not null && (earlier.IsRepeated || earlier.Restarts >= restarts));

    /// <summary>Returns the path of the note. The hashes of packed code don't count, because an edit changes them.</summary>
    public static string Locate(ResultsLayout results, SlurmJob job, string commandLine)
    {
        var hash = SHA256.HashData(Encoding.UTF8.GetBytes(Hash().Replace(commandLine, "")));
        return Path.Combine(results.JobCalls, $"{job.Id}-{Convert.ToHexStringLower(hash)[..32]}.json");
    }

    /// <returns>Null if the note is missing or damaged.</returns>
    public static JobCall? Read(string path)
    {
        try
        {
            return new FileInfo(path) is { Exists: true, Length: > 0 and <= MaxBytes }
                ? UntrustedJson.Parse<JobCall>(File.ReadAllBytes(path), UntrustedJson.Stored)
                : null;
        }
        catch (InvalidDataException)
        {
            return null;
        }
    }

    public void Write(string path)
    {
        DurableFolder.Create(Path.GetDirectoryName(path)!);
        AtomicFile.Write(path, JsonSerializer.Serialize(this, UntrustedJson.Stored));
    }

    [GeneratedRegex("[0-9a-f]{64}")]
    private static partial Regex Hash();
}
