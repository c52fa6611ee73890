using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>Checks the rules of sweeps. The client checks them before it sends a sweep, and the server checks them again.</summary>
public static class SweepSpecRules
{
    public const string GridMethod = SearchMethods.Grid;
    public const string RandomMethod = SearchMethods.Random;
    public const string Minimize = "minimize";
    public const string Maximize = SweepGoal.Maximize;

    /// <summary>
    /// The settings of each trial depend on the results of a fixed set of earlier trials, not on which results have arrived by then.
    /// </summary>
    public const string LogicalOrder = "logical";

    /// <summary>Report a collapsed trial, and continue training it.</summary>
    public const string ReportCollapse = "report";

    /// <summary>Stop a collapsed trial.</summary>
    public const string StopOnCollapse = "stop";

    /// <summary>A worker keeps the autograd graphs of all its shards between forward and backward pass.</summary>
    public const string AllShards = "all_shards";

    /// <summary>
    /// A worker keeps the autograd graph of one shard at a time, and computes each forward pass twice. That needs less memory and more
    /// time, and gives the same bits.
    /// </summary>
    public const string OneShard = "one_shard";

    /// <summary>The value of <c>resources.route</c> with which the servers exchange the gradients.</summary>
    public const string GrpcRoute = "grpc";

    /// <summary>The value of <c>resources.route</c> with which the children of a Python step exchange the gradients.</summary>
    public const string DirectRoute = "direct";

    /// <summary>Returns true if a Python step tries the direct route, as far as its servers allow. CPUs must ask for it, because gloo accepts strangers.</summary>
    public static bool WantsDirectRoute(Resources resources, bool isOnGpus) =>
        resources.HasRoute ? resources.Route == DirectRoute : isOnGpus;

    /// <summary>
    /// Returns all violations in the order of the fields, or none if the sweep can run.
    /// </summary>
    public static IReadOnlyList<Violation> Check(ResolvedSpec spec)
    {
        var complete = spec.Complete;
        var space = new FieldValues(complete);
        return
        [
            .. SearchRules.Check(complete),
            .. GoalRules.Check(complete, space),
            .. ParameterRules.Check(complete),
            .. TrialRules.Check(complete),
            .. TrialDefaults.FindUnused(complete, space),
            .. PythonStepFields.CheckNames(complete),
            .. CombinationRules.Check(complete, space),
            .. EpochFields.Check(complete, space),
            .. TrainingWay.Of(complete).Check(complete, space),
            .. OwnMetricRules.Check(complete),
            .. StartFields.Check(complete, space),
        ];
    }

    /// <summary>Returns the violations of a complete trial that comes from a file. A missing field is one if the trial itself decides its default.</summary>
    public static IReadOnlyList<Violation> CheckResolved(TrialSpec trial)
    {
        // The rules for a source compare it with the sweep, which isn't known here.
        var alone = new SweepSpec { Name = "trial", Trial = trial.Clone() };
        List<Violation> violations = [.. TrialRules.Check(alone)];
        alone.Trial.ClearOrigin();
        alone.Trial.ClearStartFrom();
        if (violations.Count == 0)
        {
            violations.AddRange(Check(ResolvedSpec.Of(alone)));
        }

        if (violations.Count == 0)
        {
            var complete = TrialDefaults.Complete(trial);
            violations.AddRange(
                from path in ParameterPath.In(complete)
                where ParameterPath.Get(complete, path) is not null && ParameterPath.Get(trial, path) is null
                select new Violation($"trial.{path}", "is missing")
            );
        }

        return violations;
    }

    /// <summary>Returns the violations of one trial's parameters that come from a file.</summary>
    public static IEnumerable<Violation> CheckDrawn(IDictionary<string, Value> drawn) =>
        from parameter in drawn
        let error = FindDrawnError(parameter.Key, parameter.Value)
        where error is not null
        select new Violation($"parameters.{Violation.Shorten(parameter.Key)}", error);

    /// <summary>Returns the errors that only keep a new sweep from starting, because stored ones may have these settings.</summary>
    public static IReadOnlyList<Violation> Refusals(ResolvedSpec spec) => [.. SchemeChoice.Refuse(spec.Complete)];

    /// <summary>Returns warnings about settings that can run but are probably a mistake.</summary>
    public static IReadOnlyList<Violation> Warnings(ResolvedSpec spec)
    {
        var complete = spec.Complete;
        return [.. CombinationRules.Warn(complete), .. TrainingWay.Of(complete).Warn(complete)];
    }

    private static string? FindDrawnError(string path, Value value) =>
        path switch
        {
            _ when ParameterPath.Find(path) is null => "is no field of a trial",
            "seed" when value is { HasNumberValue: true, NumberValue: >= 0 } => null, // it may exceed the limit for searches
            _ => TrialRules.FindError(path, value),
        };
}
