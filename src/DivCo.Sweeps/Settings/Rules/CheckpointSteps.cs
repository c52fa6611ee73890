using System.Numerics;
using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The default of <c>checkpoint.every</c>. A trial gets at least ten checkpoints if they are measured or may stop it, and those of a long trial take at most a tenth of its time.
/// That comes from counted work instead of measured times, so a sweep gets its metrics at the same steps on every machine.
/// </summary>
public static class CheckpointSteps
{
    public const string Path = "checkpoint.every";

    /// <summary>The largest value, and the default of a loop that validates. Its only regular checkpoints are then those of its validations.</summary>
    public const int Never = 10_000_000;

    /// <summary>The default of <c>checkpoint.keep_last</c>.</summary>
    public const int UsualKeepLast = 2;

    /// <summary>The fewest values of its goal that a trial gets by default. Fewer make no curve, and leave early stopping nothing to decide.</summary>
    public const int Fewest = 10;

    /// <summary>The time for hashing, auditing and copying the state, and for the features of the samples, in steps.</summary>
    private const int FixedCost = 90;

    /// <summary>The usual number of samples for a picture and the default metric. Labels need about 240, and inputs about 380.</summary>
    private const int Samples = 300;

    /// <summary>Training on a row takes about three forward passes. Counting only two leaves a margin.</summary>
    private const double PassesPerRow = 2;

    private const int StepsPerCost = 9;
    private const int Rounding = 500;

    /// <summary>Returns true if a complete trial saves and measures a checkpoint after this step.</summary>
    public static bool Contain(TrialSpec trial, int step) => step == trial.Steps || step % trial.Checkpoint.Every == 0;

    /// <summary>Returns true if a spec without its defaults leaves the choice to a check of its Python step.</summary>
    public static bool DependOnStep(SweepSpec given) =>
        TrainingWay.Of(given).LeavesToCheck(Path) && !new FieldValues(given).IsSet(Path);

    /// <summary>Returns a copy of a spec with this value, if its steps <see cref="DependOnStep"/>. Otherwise returns the spec.</summary>
    public static SweepSpec Fill(SweepSpec given, int? every)
    {
        if (every is not > 0 || !DependOnStep(given))
        {
            return given;
        }

        var spec = given.Clone();
        spec.Trial ??= new();
        spec.Trial.Checkpoint ??= new();
        spec.Trial.Checkpoint.Every = every.Value;
        return spec;
    }

    /// <summary>Returns the steps between two checkpoints for all trials of a sweep.</summary>
    /// <param name="given">A spec in which <c>checkpoint.every</c> has no value yet.</param>
    /// <param name="validates">True for a loop with a validation. Each of those gets a checkpoint, so it needs no others.</param>
    public static int Choose(SweepSpec given, bool validates = false) =>
        validates ? Never : TrainingWay.Of(given).ChooseCheckpointSteps(given);

    /// <summary>Returns the usual steps between two checkpoints, or fewer if the shortest trial or the evaluations need that.</summary>
    internal static int FitToTrials(SweepSpec given, Func<FieldValues, int> chooseUsual)
    {
        var space = new FieldValues(new(given) { Trial = given.Trial ?? new() });
        var usual = chooseUsual(space);
        var shortest = space.Corners.Min(trial => trial.Steps);
        var every = Math.Clamp(shortest / Fewest, 1, usual);

        // Only checkpoints are evaluated.
        var evaluated = space.Integers("evaluation.every").Where(steps => steps is > 0 and <= Never);
        var common = evaluated.Aggregate(0, (divisor, steps) => (int)BigInteger.GreatestCommonDivisor(divisor, steps));
        return common == 0 ? every : FindDivisor(common, least: every);
    }

    internal static int ChooseForSamples(FieldValues space)
    {
        var cost = space.Corners.Max(EstimateCost);
        return (int)Math.Clamp(Math.Ceiling(cost * StepsPerCost / Rounding) * Rounding, Rounding, Never);
    }

    /// <summary>Returns the time of a checkpoint, in steps.</summary>
    private static double EstimateCost(TrialSpec trial)
    {
        var evaluated = trial.Evaluation is { HasEvery: false } evaluation ? evaluation.Samples : 0.0;
        return FixedCost + ((Samples + evaluated) / (PassesPerRow * Math.Max(1, trial.BatchSize)));
    }

    /// <summary>Returns the smallest divisor from <paramref name="least"/> on, or the number itself if it's smaller.</summary>
    private static int FindDivisor(int number, int least) =>
        number / Enumerable.Range(1, Math.Max(1, number / least)).Last(parts => number % parts == 0);
}
