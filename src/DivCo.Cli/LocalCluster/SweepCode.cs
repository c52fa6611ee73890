using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.LocalCluster;

/// <summary>The user's code in a sweep, which the servers of its run must allow.</summary>
/// <param name="Hashes">The hashes of its steps, metrics and networks for features.</param>
/// <param name="Runtime">The runtime of its trials. With Python, the servers train nothing else, and load no libtorch.</param>
internal sealed record SweepCode(IReadOnlyList<string> Hashes, TrialRuntime Runtime)
{
    public static SweepCode None { get; } = new([], TrialRuntime.Libtorch);

    public static SweepCode Of(SweepSpec spec) =>
        new(
            [.. UploadFields.ListCode(spec).Select(one => UploadFields.HashOf(one.Value)).Distinct()],
            TrainingWay.Of(spec).Runtime
        );

    /// <summary>Returns this code together with that of another spec, if there is one.</summary>
    public SweepCode Add(SweepSpec? spec) =>
        spec is null ? this : this with { Hashes = [.. Hashes.Union(Of(spec).Hashes)] };
}
