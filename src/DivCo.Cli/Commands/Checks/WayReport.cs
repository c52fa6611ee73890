using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>The state of one way to train on this machine: the built-in tasks, or the user's own steps.</summary>
/// <param name="Software">The way's PyTorch, or the reason why there is none.</param>
internal sealed record WayReport(string Software, bool IsInstalled)
{
    /// <summary>The GPUs that have passed this way's test.</summary>
    public IReadOnlyList<Gpu> Working { get; init; } = [];

    /// <summary>The problems that keep this way from GPUs, each with its solution.</summary>
    public IReadOnlyList<string> Blockers { get; init; } = [];

    /// <param name="cuda">The version of CUDA that the PyTorch was built for. Null if it supports only CPUs.</param>
    public static WayReport ForInstalled(object pytorch, object? cuda) =>
        new($"{pytorch}, for {(cuda is null ? "CPUs" : $"CUDA {cuda}")}", IsInstalled: true);

    public static WayReport ForMissing(string reason) => new($"not available: {reason}", IsInstalled: false);

    /// <summary>Tests all GPUs at once, and returns the report with the results.</summary>
    public async Task<WayReport> TestAsync(IReadOnlyList<Gpu> gpus, Func<Gpu, Task<GpuTestFailure?>> test)
    {
        var failures = await Task.WhenAll(gpus.Select(test));
        return this with
        {
            Working = [.. gpus.Where((_, index) => failures[index] is null)],
            Blockers = [.. failures.OfType<GpuTestFailure>().Select(failure => failure.Message)],
        };
    }

    /// <summary>Returns true if this way is installed, but can't use all of these GPUs.</summary>
    public bool FailsOn(IReadOnlyList<Gpu> gpus) => IsInstalled && Working.Count < gpus.Count;

    public void Write(string title, TextWriter output)
    {
        output.WriteLine($"{title}: {Software}");
        if (Working.Count > 0)
        {
            output.WriteLine($"  ready to train on {string.Join(", ", Working.Select(gpu => $"cuda:{gpu.Number}"))}");
        }
        else if (IsInstalled)
        {
            output.WriteLine("  ready to train on CPUs only");
        }

        foreach (var blocker in Blockers)
        {
            output.WriteLine($"  problem: {blocker}");
        }
    }
}
