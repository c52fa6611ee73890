using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.Rules;
using DivCo.Protocol.Search;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>The result of a trial in an earlier sweep. A new sweep uses it as a warm start.</summary>
/// <param name="Name">The trial's name as shown to users, such as <c>trial 3 of fashion-x1y2z3</c>.</param>
/// <param name="Parameters">The trial's values for the parameters that the new sweep searches.</param>
/// <param name="Values">
/// The trial's metrics at its last step, or the expected ones if it was halted. Empty if they can't
/// be compared with the metrics of the new sweep. The new sweep then only tries the trial's settings.
/// </param>
[GenerateSerializer, Immutable]
public sealed record WarmStartTrial(
    [property: Id(0)] string Name,
    [property: Id(1)] Struct Parameters,
    [property: Id(2)] IReadOnlyList<StepValues> Values
)
{
    private const int MostResults = 1000,
        MostSettings = 5;

    /// <summary>Metrics of two trials can be compared only if these fields are equal.</summary>
    private static readonly string[] _comparing = ["task", "steps", "dataset.", "evaluation."];

    /// <summary>
    /// Returns the results that a new sweep uses as a warm start: the newest results with settings that are
    /// inside the new search space. If no results can be compared, returns only the settings of the best trials.
    /// </summary>
    /// <param name="id">Id of the earlier sweep.</param>
    /// <param name="spec">Complete spec of the new sweep.</param>
    public static IReadOnlyList<WarmStartTrial> SelectFor(string id, CoordinatorState earlier, SweepSpec spec)
    {
        var ranking = TrialRanking.ByValue(earlier, trial => !trial.Phase.IsLive() && trial.Origin is null);
        if (TrialScores.MetricsOf(earlier.Spec!).SequenceEqual(TrialScores.MetricsOf(spec)))
        {
            // Include halted trials, with the final values that they would probably
            // have reached. Most results for bad settings come from such trials.
            var (space, ends) = (SweepSpace.Create(spec), TrialScores.FinalValues(earlier));
            var results = (
                from trial in ranking.Trials
                orderby trial.Index
                let values = ends[trial.Index]
                where TrialRanking.IsWhole(earlier, trial, values)
                let resolved = SweepPlan.Resolve(earlier.Spec!, trial)
                where IsComparable(resolved, spec)
                let parameters = ParametersIn(resolved, space, isWhole: true)
                where parameters is not null
                select new WarmStartTrial($"trial {trial.Index} of {id}", parameters, [values])
            ).ToList();
            if (results.Count > 0)
            {
                return [.. results.TakeLast(MostResults)];
            }
        }

        return
        [
            .. ranking
                .Trials.Take(MostSettings)
                .Select(trial => new WarmStartTrial(
                    $"trial {trial.Index} of {id}",
                    ParametersIn(SweepPlan.Resolve(earlier.Spec!, trial), SweepSpace.Create(spec), isWhole: false)!,
                    []
                )),
        ];
    }

    /// <summary>Returns the record of an ended trial with these results, so that it can be scored together with other trials.</summary>
    internal TrialRecord ToRecord() =>
        new()
        {
            Index = 0,
            Parameters = Parameters,
            Phase = TrialPhase.Succeeded,
            Values = Values,
        };

    private static bool IsComparable(TrialSpec resolved, SweepSpec spec) =>
        ParameterPath
            .All.Where(path =>
                _comparing.Any(start => path.StartsWith(start, StringComparison.Ordinal))
                && !spec.Parameters.ContainsKey(path)
            )
            .All(path => Equals(ParameterPath.Get(resolved, path), ParameterPath.Get(spec.Trial, path)));

    /// <summary>Returns the trial's values for the parameters that the new sweep searches.</summary>
    /// <param name="isWhole">True to return null if a value is outside the search space. False to leave out only this value.</param>
    private static Struct? ParametersIn(TrialSpec resolved, SearchSpace space, bool isWhole)
    {
        var parameters = new Struct();
        foreach (var dimension in space.Dimensions)
        {
            var value = ParameterPath.Get(resolved, dimension.Path) switch
            {
                null => null,
                string text => Value.ForString(text),
                bool truth => Value.ForBool(truth),
                var number => Value.ForNumber(
                    Convert.ToDouble(number, System.Globalization.CultureInfo.InvariantCulture)
                ),
            };
            if (value is not null && dimension.CoordinateOf(value) is null)
            {
                if (isWhole)
                {
                    return null;
                }
            }
            else if (value is not null)
            {
                parameters.Fields[dimension.Path] = value;
            }
        }

        return parameters;
    }
}
