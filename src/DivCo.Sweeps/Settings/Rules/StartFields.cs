using System.Globalization;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The fields of a trial that starts from another trial's checkpoint, its source. A user names the source in <c>start_from</c>. When the sweep is
/// submitted, the server writes the source's content hash into <c>origin</c>. Only that field decides the weights.
/// </summary>
[Setting(
    "start_from",
    "Trained weights from which a built-in task continues, even with other images, classes or settings; steps includes the steps that they have made.",
    RuleFrom = nameof(NameRule),
    DefaultText = "none",
    OtherNames = ["resume", "resume_from", "init_from", "pretrained"]
)]
[Setting(
    "origin",
    "Step and hash of the checkpoint that the trial starts from. Without it, the trial starts at step 0.",
    RuleFrom = nameof(OriginRule),
    DefaultText = "none"
)]
public static class StartFields
{
    /// <summary>The field that messages about a source name.</summary>
    public const string Field = "trial.start_from";

    internal static FieldRule NameRule =>
        new FieldRule.Text(
            "^[a-z0-9-]{1,63}(/[0-9]{1,9})?(@[a-z0-9-]{1,30})?$",
            "SWEEP/INDEX for a trial, or SWEEP for its best trial; both mean its last checkpoint; add @STEP for any step that it has trained, or @best"
        );

    internal static FieldRule OriginRule =>
        new FieldRule.Text("^[0-9]{1,8}-[0-9a-f]{64}(-[0-9a-f]{16})?$", "left out: start_from sets it");

    /// <summary>Returns the value of <c>origin</c> for a checkpoint.</summary>
    public static string FormatOrigin(int step, string stateSha256) => $"{step}-{stateSha256}";

    /// <summary>Returns the number of steps that a trial takes over from its source. 0 if it has none.</summary>
    public static int GetFirstStep(TrialSpec trial) =>
        int.TryParse(trial.Origin.Split('-')[0], NumberStyles.None, CultureInfo.InvariantCulture, out var step)
            ? step
            : 0;

    /// <param name="spec">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    internal static IEnumerable<Violation> Check(SweepSpec spec, FieldValues space)
    {
        foreach (var path in spec.Parameters.Keys.Intersect(["start_from", "origin", Inheritance.Path]))
        {
            yield return new($"parameters.{path}", $"can't be searched; set {Field}, with one sweep for each source");
        }

        var first = GetFirstStep(spec.Trial);
        if (first == 0)
        {
            yield break;
        }

        if (!spec.Trial.HasStartFrom)
        {
            yield return new("trial.origin", $"needs {Field}, which says where the checkpoint is; remove it");
        }

        if (space.Corners.Min(trial => trial.Steps) is var steps && steps <= first)
        {
            yield return new(
                space.FieldOf("steps"),
                $"{steps} must be greater than {first}, the step of {spec.Trial.StartFrom}; to train {steps} more steps, write {first + steps}"
            );
        }

        if (StoppingRules.ComparesTrials(spec) && spec.EarlyTerminate.MinSteps <= first)
        {
            yield return new(
                "early_terminate.min_steps",
                $"must be set, and be greater than {first}, the step of {spec.Trial.StartFrom}"
            );
        }
    }
}
