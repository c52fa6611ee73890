using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests;

/// <summary>The weights of an objective's terms. Null for a term that the objective doesn't have.</summary>
public sealed record Terms(double? Contra = null, double? Ms = null, double? Z = null, bool ExtraCode = false)
{
    public static readonly Terms None = new(ExtraCode: true);
    public static readonly Terms DivCo = new(Contra: 0.7);
    public static readonly Terms ModeSeeking = None with { Ms = 0.6 };
    public static readonly Terms LatentRegression = None with { Z = 0.5 };
    public static readonly Terms DivCoWithExtraCode = DivCo with { ExtraCode = true };
    public static readonly Terms NoneWithoutExtraCode = new();
    public static readonly Terms BaselinesWithoutExtraCode = new(Ms: 0.6, Z: 0.5);
    public static readonly Terms DivCoAndModeSeeking = DivCo with { Ms = 0.6 };
    public static readonly Terms DivCoAndLatentRegression = DivCo with { Z = 0.5 };
    public static readonly Terms ModeSeekingAndLatentRegression = ModeSeeking with { Z = 0.5 };
    public static readonly Terms All = new(0.7, 0.6, 0.5);

    /// <summary>The terms as a trial's configuration stores them.</summary>
    public IReadOnlyList<ObjectiveTerm> OfTrial =>
        [
            .. new[] { ("divco", Contra), ("mode_seeking", Ms), ("latent_regression", Z) }
                .Where(term => term.Item2 is not null)
                .Select(term => new ObjectiveTerm(term.Item1, term.Item2!.Value)),
        ];

    /// <summary>Returns one of the constants above by its name. Test cases pass names, because the test output shows them.</summary>
    public static Terms Named(string name) => (Terms)typeof(Terms).GetField(name)!.GetValue(null)!;

    public static Terms Of(TrainingConfig config)
    {
        return new Terms(Weight("divco"), Weight("mode_seeking"), Weight("latent_regression"), config.ExtraCode);

        double? Weight(string name) => config.Terms.FirstOrDefault(term => term.Name == name)?.Weight;
    }
}
