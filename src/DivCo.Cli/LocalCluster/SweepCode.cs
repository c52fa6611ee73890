using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cli.LocalCluster;

/// <summary>The user's code in a sweep, which the servers of its run must allow.</summary>
/// <param name="Hashes">The hashes of its steps, metrics and networks for features.</param>
/// <param name="HasStep">True if its trials have a Python step. The servers then train nothing else, and load no libtorch.</param>
internal sealed record SweepCode(IReadOnlyList<string> Hashes, bool HasStep)
{
    public static SweepCode None { get; } = new([], HasStep: false);

    public static SweepCode Of(SweepSpec spec) =>
        new(
            [.. UploadFields.ListCode(spec).Select(one => UploadFields.HashOf(one.Value)).Distinct()],
            PythonStepFields.HasStep(spec)
        );
}
