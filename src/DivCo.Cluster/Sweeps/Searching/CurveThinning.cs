using DivCo.Api.V1;
using DivCo.Sweeps.Search;

namespace DivCo.Cluster.Sweeps;

/// <summary>The pure function that keeps a trial's values few. Each decision stores all of them, and a loop may validate thousands of times.</summary>
internal static class CurveThinning
{
    private const int MostUnthinned = 200;

    /// <summary>A value is left out if its step is less than this many times that of the value before it.</summary>
    private const double LeastRatio = 1.03;

    /// <summary>Returns a trial's values without those that closely follow another one. The first at each rung stays.</summary>
    /// <param name="needed">Further steps that must stay.</param>
    public static IReadOnlyList<StepValues> Apply(SweepSpec spec, TrialRecord trial, IReadOnlySet<int> needed)
    {
        var values = trial.Values;
        if (values.Count <= MostUnthinned)
        {
            return values;
        }

        var scale = StepScale.For(spec, trial);
        var rung = StoppingRules.ComparesTrials(spec) ? StepScale.GetMinSteps(spec) : long.MaxValue;
        List<StepValues> kept = [];
        foreach (var one in values)
        {
            var common = scale.ToCommon(one.Step);
            var isApart = kept.Count == 0 || one.Step >= LeastRatio * kept[^1].Step;
            if (isApart || common >= rung || needed.Contains(one.Step))
            {
                kept.Add(one);
            }

            while (rung <= common)
            {
                rung *= spec.EarlyTerminate.Eta;
            }
        }

        return kept;
    }
}
