using DivCo.Sweeps.Settings;

namespace DivCo.Submit.Spec;

/// <summary>The spec of a sweep file, with the results of its check.</summary>
/// <param name="Resolved">Use it only if there are no errors.</param>
/// <param name="Places">Line and column of each field. The keys are paths such as <c>trial.tau</c>.</param>
internal sealed record CheckedSpec(
    ResolvedSpec Resolved,
    IReadOnlyList<Finding> Errors,
    IReadOnlyList<Finding> Warnings,
    IReadOnlyDictionary<string, Place> Places
);
