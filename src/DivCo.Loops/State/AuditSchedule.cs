using DivCo.Engine.Diagnosis;

namespace DivCo.Loops;

/// <summary>The pure functions that say in which steps a user's loop is checked.</summary>
internal static class AuditSchedule
{
    private const int AuditedValidations = 20;
    private const int StepsPerAudit = 200;

    /// <summary>Returns true if the checkpoint of a validation gets an audit. The first ones do, and then one in every few hundred steps.</summary>
    /// <remarks>An audit costs as much as many small steps, and a training may have thousands of tiny epochs.</remarks>
    public static bool IsAudited(LatestValidation validation) =>
        validation.Step <= (long)AuditedValidations * validation.Gap
        || validation.Step % StepsPerAudit < validation.Gap;

    /// <summary>Returns true if an audit comes before a step: after 0, 1, 2, 4, 8 steps and so on, and before the last one.</summary>
    /// <remarks>Much code only runs when an epoch ends or begins, so the two steps around the first such moment have one too. So does the step that ends with the first validation.</remarks>
    public static bool IsAudited(int step, int steps, int? stepsPerEpoch, int? firstValidation)
    {
        var isNearEpoch = step == stepsPerEpoch - 1 || step == stepsPerEpoch;
        var isDue = step == 0 || int.IsPow2(step) || isNearEpoch || step == firstValidation - 1 || step == steps - 1;
        return isDue && step < steps;
    }

    /// <summary>Returns true if several shards compare their weights after so many steps. They also do before each checkpoint.</summary>
    public static bool IsCompared(int step) => int.IsPow2(step);
}
