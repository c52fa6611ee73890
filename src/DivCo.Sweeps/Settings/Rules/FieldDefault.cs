using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The value that replaces a missing field. It comes from <see cref="OfTrial"/>, <see cref="OfSweep"/> or <see cref="Implied"/>. If none of
/// them is set, the field stays missing, and the text says what that means.
/// </summary>
/// <param name="Text">The value in words, with its exceptions.</param>
public sealed record FieldDefault(string Text)
{
    /// <summary>Returns the default of a trial, or null if it has none. May depend on any other field; the trial may still lack fields and groups.</summary>
    internal Func<TrialSpec, object?>? OfTrial { get; init; }

    /// <summary>Returns one default for all trials of a sweep. May depend on all values that the trials can have.</summary>
    internal Func<SweepSpec, object?>? OfSweep { get; init; }

    /// <summary>
    /// The value that a missing field stands for. It's never written into a spec. So trials from releases that didn't have the
    /// field keep their hash. Every new field of a trial needs such a default.
    /// </summary>
    internal object? Implied { get; init; }

    public static implicit operator FieldDefault(string value) => Always(value);

    public static implicit operator FieldDefault(int value) => Always(value);

    /// <summary>
    /// Creates the default of a field that earlier releases didn't have. Its value must not change how trials train: 0, false or the first allowed
    /// name.
    /// </summary>
    internal static FieldDefault WhenAbsent(object value) => new(Show(value)) { Implied = value };

    /// <summary>Creates a default that depends on the task. <paramref name="value"/> is for all tasks without a value of their own.</summary>
    internal static FieldDefault ByTask(object value, object? paired = null, object? unpaired = null)
    {
        (string Task, object? Value)[] others = [(TaskKinds.Paired, paired), (TaskKinds.Unpaired, unpaired)];
        var text = string.Concat(
            others.Where(other => other.Value is not null).Select(other => $"; {other.Task}: {Show(other.Value!)}")
        );
        return new(Show(value) + text)
        {
            OfTrial = trial => Array.Find(others, other => other.Task == trial.Task).Value ?? value,
        };
    }

    private static FieldDefault Always(object value) => new(Show(value)) { OfTrial = _ => value };

    private static string Show(object value) =>
        value switch
        {
            bool truth => truth ? "true" : "false",
            double number => $"{number:0.##########}",
            _ => $"{value}",
        };
}
