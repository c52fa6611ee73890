using DivCo.Api.V1;
using DivCo.Sweeps.Search;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests.Search;

/// <summary>
/// A function with a known minimum, which the tests search as a sweep does. search-anchors.json has the formulas of the six functions.
/// </summary>
/// <param name="Regret">Returns the difference between a trial's value and the minimum.</param>
internal sealed record SearchProblem(
    string Name,
    SearchSpace Space,
    Func<IReadOnlyDictionary<string, Value>, double> Regret,
    double Noise = 0
)
{
    private const double BestScore = 0.425739624;

    public static IReadOnlyList<SearchProblem> All { get; } =
    [
        new("branin", new SearchSpace([Range("x", -5, 10), Range("y", 0, 15)]), values =>
            Branin(At(values, "x"), At(values, "y")) - 0.397887
        ),
        new("hartmann6", Hypercube(6), values =>
            Hartmann([.. Enumerable.Range(0, 6).Select(j => At(values, $"x{j}"))]) + 3.322368
        ),
        new(
            "hartmann6_noisy",
            Hypercube(6),
            values => Hartmann([.. Enumerable.Range(0, 6).Select(j => At(values, $"x{j}"))]) + 3.322368,
            Noise: 0.25
        ),
        new("ackley5_log", new SearchSpace(Enumerable.Range(0, 5).Select(j => Log($"p{j}", 1e-4, 1e4))), Ackley),
        new("divco_like", new SearchSpace(DivCo), DivCoLike, Noise: 0.01),
        new(
            "conditional",
            new SearchSpace(
                [
                    .. DivCo,
                    Log("lr", 1e-5, 0.1),
                    Listed("norm", "batch", "instance", "none"),
                    Listed("width", 16, 32, 64),
                    Listed("diversity_loss", "divco", "mode_seeking", "latent_regression", "none"),
                    Log("lambda_ms", 0.01, 100),
                    Log("lambda_z", 0.01, 100),
                ],
                Used
            ),
            Conditional
        ),
    ];

    private static IEnumerable<KeyValuePair<string, ParameterSpec>> DivCo =>
        [Log("lambda", 0.1, 10), Range("tau", 0.1, 1), Log("radius", 0.001, 1)];

    /// <summary>
    /// Runs a search. For each number of trials in <paramref name="budgets"/>, returns the regret of the
    /// trial that was the best one until then. The best trial is the one with the best observed value.
    /// </summary>
    public double[] Search(ISearchMethod method, ulong seed, int atOnce, params int[] budgets)
    {
        List<Result> trials = [];
        var best = double.PositiveInfinity;
        var regret = 0.0;
        var regrets = new List<double>();
        while (regrets.Count < budgets.Length)
        {
            var index = trials.Count;
            var results = new SearchResults(
                seed,
                index,
                [.. trials.SkipLast(atOnce - 1)],
                [.. trials.TakeLast(atOnce - 1).Select(trial => trial with { Score = double.NaN })]
            );
            var values = method.Next(Space, results, new Draws(seed, index, "search")).Parameters;
            var truth = Regret(values);
            var observed = truth + (Noise * new Draws(seed, index, "noise").Normal(0));
            trials.Add(new Result(index, Space.Locate(values)!, observed));
            (best, regret) = observed < best ? (observed, truth) : (best, regret);
            if (trials.Count == budgets[regrets.Count])
            {
                regrets.Add(regret);
            }
        }

        return [.. regrets];
    }

    private static double Branin(double x, double y) =>
        Math.Pow(y - (5.1 / (4 * Math.PI * Math.PI) * x * x) + (5 / Math.PI * x) - 6, 2)
        + (10 * (1 - (1 / (8 * Math.PI))) * Math.Cos(x))
        + 10;

    private static double Hartmann(double[] x)
    {
        double[] alpha = [1.0, 1.2, 3.0, 3.2];
        double[][] a =
        [
            [10, 3, 17, 3.5, 1.7, 8],
            [0.05, 10, 17, 0.1, 8, 14],
            [3, 3.5, 1.7, 10, 17, 8],
            [17, 8, 0.05, 10, 0.1, 14],
        ];
        double[][] p =
        [
            [1312, 1696, 5569, 124, 8283, 5886],
            [2329, 4135, 8307, 3736, 1004, 9991],
            [2348, 1451, 3522, 2883, 3047, 6650],
            [4047, 8828, 8732, 5743, 1091, 381],
        ];
        return -alpha
            .Select(
                (weight, i) =>
                    weight * Math.Exp(-x.Select((one, j) => a[i][j] * Math.Pow(one - (p[i][j] * 1e-4), 2)).Sum())
            )
            .Sum();
    }

    private static double Ackley(IReadOnlyDictionary<string, Value> values)
    {
        double[] shifts = [0.7, -1.1, 0.3, 1.6, -0.5];
        var z = shifts.Select((shift, j) => 8 * (Math.Log10(At(values, $"p{j}")) - shift)).ToList();
        return 20
            + Math.E
            - (20 * Math.Exp(-0.2 * Math.Sqrt(z.Average(one => one * one))))
            - Math.Exp(z.Average(one => Math.Cos(2 * Math.PI * one)));
    }

    private static double DivCoLike(IReadOnlyDictionary<string, Value> values)
    {
        var u = Math.Log10(At(values, "lambda"));
        var tau = At(values, "tau");
        var r = Math.Log10(At(values, "radius"));
        var a = (u - Math.Log10(tau / 0.45) - 0.3) / 0.2;
        var b = (r + 1.4 - (0.4 * u)) / 0.35;
        var c = (tau - 0.45) / 0.3;
        var score =
            u > 0.7 && tau < 0.25
                ? 0.02
                : 0.10
                    + (0.25 * Math.Exp(-((a * a) + (b * b) + (c * c)) / 2))
                    + (0.08 * Math.Exp(-((u * u) + (Math.Pow(r + 1.5, 2) / 2)) / 2));
        return BestScore - score;
    }

    private static double Conditional(IReadOnlyDictionary<string, Value> values) =>
        (0.5 * Math.Pow(Math.Log10(At(values, "lr")) + 3.2, 2))
        + values["norm"].StringValue switch
        {
            "batch" => 0.3,
            "instance" => 0,
            _ => 0.6,
        }
        + values["width"].NumberValue switch
        {
            16 => 0.3,
            32 => 0.1,
            _ => 0,
        }
        + values["diversity_loss"].StringValue switch
        {
            "divco" => 4 * DivCoLike(values),
            "mode_seeking" => 0.5 + (0.6 * Math.Pow(Math.Log10(At(values, "lambda_ms")) - 0.4, 2)),
            "latent_regression" => 0.4 + (1.2 * Math.Pow(Math.Log10(At(values, "lambda_z")) + 0.6, 2)),
            _ => 1.0,
        };

    private static HashSet<string> Used(IReadOnlyDictionary<string, Value> values) =>
        [
            "lr",
            "norm",
            "width",
            "diversity_loss",
            .. values.GetValueOrDefault("diversity_loss")?.StringValue switch
            {
                "divco" => (string[])["lambda", "tau", "radius"],
                "mode_seeking" => ["lambda_ms"],
                "latent_regression" => ["lambda_z"],
                _ => [],
            },
        ];

    private static SearchSpace Hypercube(int dimensions) =>
        new(Enumerable.Range(0, dimensions).Select(j => Range($"x{j}", 0, 1)));

    private static double At(IReadOnlyDictionary<string, Value> values, string name) => values[name].NumberValue;

    private static KeyValuePair<string, ParameterSpec> Range(string name, double min, double max) =>
        new(
            name,
            new ParameterSpec
            {
                Distribution = Distributions.Uniform,
                Min = min,
                Max = max,
            }
        );

    private static KeyValuePair<string, ParameterSpec> Log(string name, double min, double max) =>
        new(
            name,
            new ParameterSpec
            {
                Distribution = Distributions.LogUniform,
                Min = min,
                Max = max,
            }
        );

    private static KeyValuePair<string, ParameterSpec> Listed(string name, params object[] values) =>
        new(
            name,
            new ParameterSpec
            {
                Values =
                {
                    values.Select(value =>
                        value is string text
                            ? Value.ForString(text)
                            : Value.ForNumber(
                                Convert.ToDouble(value, System.Globalization.CultureInfo.InvariantCulture)
                            )
                    ),
                },
            }
        );
}
