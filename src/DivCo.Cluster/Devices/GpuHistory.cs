using System.Text.Json;
using DivCo.Protocol;

namespace DivCo.Cluster.Devices;

/// <summary>The recent faults of a GPU, which decide whether it's quarantined. They are in a file, because most faults end the server's process.</summary>
internal sealed record GpuHistory
{
    private const int MaxBytes = 1 << 16;
    private const int MaxFaults = 1000;
    private static readonly TimeSpan _memory = TimeSpan.FromDays(1);

    /// <summary>Number of faults with less than a day between them.</summary>
    public int Faults { get; init; }

    public DateTimeOffset LastFault { get; init; }

    /// <summary>Why the GPU gets no trials until it has passed a test. Null if it's usable.</summary>
    public string? QuarantineReason { get; init; }

    /// <summary>True if only a child process may try the GPU: a broken one can block its process, or take the other GPUs with it.</summary>
    public bool HasFailedTest { get; init; }

    /// <summary>Id of the process that is testing the GPU. Null if none is. libtorch may abort on a broken GPU, and then only this id is left.</summary>
    public int? Tester { get; init; }

    /// <summary>Returns why other programs leave too little of a GPU for any trial. Null if they leave enough.</summary>
    public static string? ExplainFull(long takenBytes, long memoryBytes) =>
        memoryBytes - takenBytes < Math.Min(1L << 30, memoryBytes / 8)
            ? $"other programs hold {takenBytes >> 20} of its {memoryBytes >> 20} MiB"
            : null;

    public int CountFaults(DateTimeOffset now) => now - LastFault < _memory ? Math.Clamp(Faults, 0, MaxFaults) : 0;

    /// <summary>Counts a fault that a trial has met. A single error or hang may be the trial's, so only a further one quarantines the GPU.</summary>
    public GpuHistory AddFault(DeviceFaultKind kind, string cause, DateTimeOffset now) =>
        new()
        {
            Faults = CountFaults(now) + 1,
            LastFault = now,
            QuarantineReason = kind == DeviceFaultKind.Crowded || CountFaults(now) > 0 ? cause : null,
        };

    public GpuHistory FailTest(string cause, DateTimeOffset now) =>
        AddFault(DeviceFaultKind.Error, cause, now) with
        {
            QuarantineReason = cause,
            HasFailedTest = true,
        };

    public GpuHistory PassTest() => this with { QuarantineReason = null, HasFailedTest = false };

    /// <summary>Returns true if the pause after the last fault is over. With the default patience, pauses last 1, 4, 16 and then 64 minutes.</summary>
    public bool IsTestDue(TimeSpan patience, DateTimeOffset now) =>
        (now - LastFault).Duration() >= patience / 5 * Math.Pow(4, Math.Clamp(Faults, 1, 4) - 1);

    /// <summary>Reads a GPU's history. A missing or damaged file counts as an empty one, which is safe: a server tests each GPU that it opens.</summary>
    public static GpuHistory Read(ResultsLayout results, Guid gpu)
    {
        try
        {
            var file = new FileInfo(results.GetGpuHistory(gpu));
            return file is { Exists: true, Length: > 0 and <= MaxBytes }
                ? UntrustedJson.Parse<GpuHistory>(File.ReadAllBytes(file.FullName), UntrustedJson.Strict).CheckTester()
                : new();
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or JsonException or InvalidDataException)
        {
            return new();
        }
    }

    public void Write(ResultsLayout results, Guid gpu)
    {
        var path = results.GetGpuHistory(gpu);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        AtomicFile.Write(path, JsonSerializer.Serialize(this, UntrustedJson.Strict));
    }

    private GpuHistory CheckTester()
    {
        // In a container, each process of a server has the same id.
        var hasDied = Tester is { } tester && (tester == Environment.ProcessId || !Processes.IsRunning($"{tester}"));
        var rest = this with { Tester = null };
        return hasDied
            ? rest with
            {
                QuarantineReason = "a process ended while it tested this GPU",
                HasFailedTest = true,
            }
            : rest;
    }
}
