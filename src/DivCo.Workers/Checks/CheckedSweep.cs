using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>A sweep whose settings are valid, with what the checks of its code and its data have found out so far.</summary>
public sealed record CheckedSweep(ResolvedSpec Resolved)
{
    /// <summary>The spec as written, without defaults.</summary>
    public SweepSpec Spec => Resolved.Given;

    public IReadOnlyList<Violation> Errors { get; private init; } = [];

    public IReadOnlyList<Violation> Warnings { get; private init; } = [];

    /// <summary>The errors that only keep a new sweep from starting. A sweep that exists goes on despite them.</summary>
    public IReadOnlyList<Violation> Refusals { get; init; } = [];

    /// <summary>The <see cref="PythonStepConfig.Rules"/> of the check. They are those of the stored sweep that the call may continue.</summary>
    public int Rules { get; init; } = PythonStepConfig.LatestRules;

    /// <summary>Lines that say how the sweep's loop is trained. Empty until a child has opened it.</summary>
    public IReadOnlyList<string> StepSummary { get; init; } = [];

    /// <summary>True if a check has seen that the loop has a validation.</summary>
    public bool Validates { get; init; }

    /// <summary>The facts by which the sweep's loops are compared with those of an earlier call. Null for a built-in task, and before the check.</summary>
    public StepObservations? Observations { get; init; }

    /// <summary>The searched arguments of the loop that the user has named without <c>arguments</c>.</summary>
    public IReadOnlyList<string> BareNames { get; init; } = [];

    internal CheckedSweep With(IEnumerable<Violation> errors, IEnumerable<Violation> warnings) =>
        this with
        {
            Errors = [.. Errors, .. errors],
            Warnings = [.. Warnings, .. warnings],
        };

    /// <summary>Returns a copy with facts about the data below <c>trial.loader</c>. <see cref="EpochFields"/> makes steps and batch sizes of them.</summary>
    internal CheckedSweep WithLoader(LoaderSpec loader)
    {
        var spec = Spec.Clone();
        spec.Trial ??= new();
        spec.Trial.Loader = loader;
        return this with { Resolved = ResolvedSpec.Of(spec) };
    }
}
