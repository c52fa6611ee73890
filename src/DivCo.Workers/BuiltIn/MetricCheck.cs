using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;

namespace DivCo.Workers;

/// <summary>Tries a sweep's own metrics and its networks for features in a child Python. A sweep without them starts none.</summary>
internal static class MetricCheck
{
    /// <param name="sweep">A sweep whose code this user trusts.</param>
    /// <returns>The sweep, with an error for each module that doesn't fit a trial.</returns>
    public static CheckedSweep Run(CheckedSweep sweep, ICheckHost host, CancellationToken cancel)
    {
        var complete = sweep.Resolved.Complete;
        var trials = CheckedTrials.Select(sweep.Resolved);
        var checks = trials.SelectMany(ListModules, (trial, module) => (Trial: trial, module.Path, module.Value));
        HashSet<string> failed = [];
        foreach (var (trial, path, value) in checks.Where(check => !failed.Contains(check.Value)))
        {
            var field = complete.Parameters.ContainsKey(path) ? $"parameters.{path}" : $"trial.{path}";
            try
            {
                if (FindError(trial, path, value, host, cancel) is { } error)
                {
                    failed.Add(value);
                    sweep = sweep.With([new(field, error)], []);
                }
            }
            catch (DatasetException)
            {
                failed.Add(value);
                sweep = sweep.With([], [new(field, "wasn't checked, because its data can't be read on this machine")]);
            }
        }

        return sweep;
    }

    /// <summary>Leaves out weights with a hash, because only a server has them.</summary>
    private static IEnumerable<(string Path, string Value)> ListModules(TrialSpec trial)
    {
        var networks =
            from one in UploadFields.ValuesIn(new() { Trial = trial })
            where one.Field.StartsWith("trial.evaluation.", StringComparison.Ordinal)
            where !(UploadFields.IsWeights(one.Value) && UploadFields.IsUpload(one.Value))
            select (one.Field["trial.".Length..], one.Value);
        return networks.Concat(trial.Metrics.Select(metric => ($"metrics.{metric.Key}", metric.Value)));
    }

    private static string? FindError(
        TrialSpec trial,
        string path,
        string value,
        ICheckHost host,
        CancellationToken cancel
    )
    {
        var config = TrainingConfig.Parse(trial).LocateFiles(host.LocateTrusted);
        var module = ModuleFile.Parse(value, host.LocateTrusted);
        var dataRoot = Environment.GetEnvironmentVariable(KnownDataset.RootVariable);
        var program = typeof(ModuleTest).Module.ModuleVersionId;
        var key = $"{path} {TrialHash.CanonicalText(trial)}\n{ChildEnvironment.Python} {program}";

        // A path doesn't stand for the content of its weights.
        var mayBeKnown = !host.IsThorough && !UploadFields.IsWeights(value);
        if (mayBeKnown && CheckCache.Read<string>(key) is not null)
        {
            return null;
        }

        var error = ModuleTest.FindError(path, module, config, dataRoot, cancel);
        if (error is null)
        {
            CheckCache.Write(key, "passed");
        }

        return error;
    }
}
