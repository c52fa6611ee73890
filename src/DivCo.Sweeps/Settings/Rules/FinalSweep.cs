using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>The sweep that trains one trial of a search for longer, with the same settings.</summary>
public static class FinalSweep
{
    private const int TimesLonger = 4;

    /// <summary>Returns the spec. Its steps are still those of the source, and it leaves open what <see cref="Inheritance"/> fills.</summary>
    /// <param name="address">The value of <c>start_from</c>.</param>
    public static SweepSpec Create(SourceSettings source, string address)
    {
        var search = source.Sweep.Spec;
        var trial = new TrialSpec(source.Resolved) { StartFrom = address, Loader = null };
        var spec = new SweepSpec
        {
            Name = search.Name,
            Tags = { search.Tags },
            Goal = { search.Goal },
            Seed = search.Seed,
            Resources = search.Resources,
            Trial = trial,
        };

        // The command needs to know the task and the images before it can inherit anything.
        var inherited = Inheritance.ListOffered(source).Except(["task", "dataset.name", DatasetFields.Path]);
        string[] outdated = ["origin", Inheritance.Path, OwnNetworkFields.Assembly];
        var length = trial.HasEpochs ? "steps" : EpochFields.Path;
        return OpenFields.Without(spec, [.. inherited, .. outdated, length, .. ListUnwantedDefaults(spec)]);
    }

    /// <summary>Returns the steps to offer for a sweep's best trial. Null unless it has won a finished search of a built-in task, and can train on.</summary>
    public static int? SuggestSteps(Sweep sweep, Trial best)
    {
        var isWinner =
            sweep.Status is { State: State.Succeeded, Trials.Count: > 1 }
            && best.Checkpoint is not null
            && TrainingWay.Of(sweep.Spec) == TrainingWay.BuiltIn;
        var steps = (int)Math.Min((long)TimesLonger * best.Steps, EpochFields.MostSteps);
        return isWinner && steps > best.Steps ? steps : null;
    }

    /// <summary>Lists the defaults that mustn't look as if the user had set them. Own loss terms may replace <c>adversarial</c>, and then refuse it.</summary>
    private static string[] ListUnwantedDefaults(SweepSpec spec)
    {
        string[] paths = ["adversarial"];
        var defaults = ResolvedSpec.Of(OpenFields.Without(spec, paths)).Complete.Trial;
        return spec.Trial.Model.HasLosses && spec.Trial.Adversarial == defaults.Adversarial ? paths : [];
    }
}
