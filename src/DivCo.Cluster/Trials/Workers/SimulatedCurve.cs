using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Metrics of a simulated trial, from an invented function that resembles real results of DivCo training. The ratio of the
/// contrastive weight to the temperature matters most, and only a narrow range gives good results. Each metric approaches its
/// final value step by step, with noise that depends only on the trial and the step. So the results are the same on every machine.
/// </summary>
internal sealed class SimulatedCurve
{
    /// <summary>
    /// Score of the best settings (Best), metric value of an untrained
    /// trial (Worst), and score of settings that lead to a collapse (Collapsed).
    /// </summary>
    private const double Best = 0.425739624,
        Worst = 0.45,
        Collapsed = 0.02;

    private const double Noise = 0.01,
        Diversity = 0.3;

    private readonly TrialSpec _trial;
    private readonly string _hash;
    private readonly double _regret;
    private readonly double _speed;

    /// <param name="trialHash">Seed of the noise, so that it differs between trials.</param>
    public SimulatedCurve(TrialSpec trial, string trialHash)
    {
        _trial = trial;
        _hash = trialHash;
        _regret = Best - Score(Positive(trial.LambdaContra), Positive(trial.Tau), Positive(trial.Radius));
        var draws = new Draws(trial.Seed, 0, trialHash);
        _speed = trial.Steps / 9.0 * Exact.Exp(0.4 * draws.Normal(0));
    }

    public IReadOnlyDictionary<string, double> Losses(int step) =>
        new Dictionary<string, double>
        {
            [MetricNames.LossD] = 0.5 + Value(step),
            [MetricNames.LossG] = 1 + Value(step),
        };

    /// <summary>Returns the metrics of a checkpoint. All of them get better during training: some rise, others fall.</summary>
    public IReadOnlyDictionary<string, double> CheckpointMetrics(int step)
    {
        var value = Value(step);
        var figures = KnownMetrics
            .All.Where(name => !MetricNames.IsEvaluated(name) || _trial.Evaluation is not null)
            .ToDictionary(name => name, name => MetricNames.IsMaximized(name) ? Best - value : value);
        foreach (var (name, loss) in Losses(step))
        {
            figures[name] = loss;
        }

        foreach (var name in figures.Keys.Where(MetricNames.IsError).ToList())
        {
            figures[name] = Noise;
        }

        figures[MetricNames.SamplesPerS] = value; // Best - value is negative for bad settings
        figures[MetricNames.CopiedShare] = 0;
        figures[MetricNames.SampleVariance] = Diversity;
        return figures;
    }

    /// <summary>Returns how far the trial is from the best possible score at a step, with noise. 0 is the best.</summary>
    private double Value(int step)
    {
        var noise = Noise * new Draws(_trial.Seed, step, _hash).Normal(0);
        return _regret + ((Worst - _regret) * Exact.Exp(-step / _speed)) + noise;
    }

    private static double Score(double lambda, double tau, double radius)
    {
        var u = Log10(lambda);
        var r = Log10(radius);
        if (u > 0.7 && tau < 0.25)
        {
            return Collapsed;
        }

        var a = (u - Log10(tau / 0.45) - 0.3) / 0.2;
        var b = (r + 1.4 - (0.4 * u)) / 0.35;
        var c = (tau - 0.45) / 0.3;
        return 0.10
            + (0.25 * Exact.Exp(-((a * a) + (b * b) + (c * c)) / 2))
            + (0.08 * Exact.Exp(-((u * u) + ((r + 1.5) * (r + 1.5) / 2)) / 2));
    }

    private static double Log10(double x) => Exact.Ln(x) / Exact.Ln(10);

    /// <summary>
    /// Replaces 0 by 1, because the function uses logarithms. Trials without the DivCo objective have 0 in the fields of this objective.
    /// </summary>
    private static double Positive(double value) => value > 0 ? value : 1;
}
