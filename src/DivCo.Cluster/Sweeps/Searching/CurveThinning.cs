using DivCo.Api.V1;

namespace DivCo.Cluster.Sweeps;

/// <summary>The pure function that keeps a trial's values few. Each decision stores all of them, and a loop may validate thousands of times.</summary>
internal static class CurveThinning
{
    private const int MostUnthinned = 200;

    /// <summary>A value is left out if its step is less than this many times that of the value before it.</summary>
    private const double LeastRatio = 1.03;

    /// <summary>Returns the values without those that closely follow another one. The first at each rung, the best and the last one stay.</summary>
    /// <param name="spec">A complete spec with a stopping rule.</param>
    public static IReadOnlyList<StepValues> Apply(SweepSpec spec, TrialSpec trial, IReadOnlyList<StepValues> values)
    {
        if (values.Count <= MostUnthinned)
        {
            return values;
        }

        var best = values
            .Where(one => double.IsFinite(one.Values[0]))
            .MinBy(one => TrialScores.ToScore(spec.Goal[0], one.Values[0]));
        var scale = StepScale.For(spec, trial);
        long rung = StepScale.GetMinSteps(spec);
        List<StepValues> kept = [];
        foreach (var one in values)
        {
            var common = scale.ToCommon(one.Step);
            var isApart = kept.Count == 0 || one.Step >= LeastRatio * kept[^1].Step;
            if (isApart || common >= rung || one.Step == best?.Step || one.Step == values[^1].Step)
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
