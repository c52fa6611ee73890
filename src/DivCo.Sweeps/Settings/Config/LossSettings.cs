using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>The settings of one of the user's own loss terms.</summary>
/// <param name="Every">Only one in this many updates has the term.</param>
public sealed record LossSettings(double Weight, int Every)
{
    public const string Group = "losses";

    [Setting(
        "losses.NAME.weight",
        "Weight of one of your own loss terms, such as d_penalty for the method DiscriminatorPenalty; 0 leaves it out.",
        Type = typeof(double),
        Min = 0,
        Max = 1_000_000,
        DefaultText = "1",
        When = nameof(FieldConditions.OwnLosses)
    )]
    [Setting(
        "losses.NAME.every",
        "Only one in this many updates computes the term, and it counts for all of them (lazy regularisation).",
        Type = typeof(int),
        Min = 1,
        Max = 1024,
        DefaultText = "1",
        When = nameof(FieldConditions.OwnLosses)
    )]
    public static LossSettings Parse(TrialSpec trial, string name)
    {
        var given = trial.Losses.GetValueOrDefault(name) ?? new();
        return new(given.HasWeight ? given.Weight : 1, given.HasEvery ? given.Every : 1);
    }
}
