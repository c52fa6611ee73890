using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Adoption of trials that have checkpoints on disk, but are missing in both the sweep's record and its decisions.jsonl.
/// The search might choose other settings this time, so such a trial gets the settings that its checkpoints were trained with.
/// </summary>
internal static class TrialAdoption
{
    private const int MaxSettingsBytes = 1 << 20;

    /// <summary>Creates the sweep's next trial from the settings in its folder.</summary>
    /// <param name="drawn">The trial that the sweep would create otherwise. Null if there is none.</param>
    /// <returns><paramref name="drawn"/> if that has the same settings.</returns>
    public static TrialRecord Adopt(CoordinatorState state, TrialSpec found, TrialRecord? drawn)
    {
        var spec = state.Spec!;
        if (drawn is not null && SweepPlan.Resolve(spec, drawn).Equals(found))
        {
            return drawn;
        }

        // Besides the searched values, a trial can have others, such as its own seed.
        var trial = TrialSearch.CreateTrial(
            state.Trials.Count,
            Select(found, spec.Parameters.Keys),
            "found in the results folder"
        );
        var resolved = SweepPlan.Resolve(spec, trial);
        var own = ParameterPath
            .In(found, resolved)
            .Where(path => !Equals(ParameterPath.Get(found, path), ParameterPath.Get(resolved, path)));
        return trial with { Parameters = Select(found, spec.Parameters.Keys.Union(own)) };
    }

    /// <summary>Returns the settings of the trials that have a checkpoint, by index, from <paramref name="first"/> on.</summary>
    public static Dictionary<int, TrialSpec> FindTrials(SweepFolder sweep, int first)
    {
        Dictionary<int, TrialSpec> found = [];
        foreach (var index in sweep.ListTrials().Where(index => index >= first))
        {
            var folder = new CheckpointFolder(sweep.GetTrial(index).Checkpoints);
            if (
                folder
                    .ListNames()
                    .OrderByDescending(FoundCheckpoints.Locate)
                    .Select(name => ReadSettings(folder, name))
                    .FirstOrDefault(settings => settings is not null) is
                { } trial
            )
            {
                found[index] = trial;
            }
        }

        return found;
    }

    /// <returns>Null if the checkpoint's settings can't be read, are invalid, or don't match its manifest.</returns>
    private static TrialSpec? ReadSettings(CheckpointFolder folder, string name)
    {
        try
        {
            var path = Path.Combine(folder.Root, name);
            SweepFolder.Containing(path).CheckLinks(path);
            var file = new FileInfo(Path.Combine(path, CheckpointFolder.TrialFile));
            var trial = TrialFile.Read(file.Length <= MaxSettingsBytes ? File.ReadAllText(file.FullName) : "");
            folder.ReadManifest(name, TrialHash.Of(trial));
            return SweepSpecRules.CheckResolved(trial).Count == 0 ? trial : null;
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or InvalidDataException or CheckpointException)
        {
            return null;
        }
    }

    private static Struct Select(TrialSpec trial, IEnumerable<string> paths)
    {
        var selected = new Struct();
        foreach (var path in paths)
        {
            if (ParameterPath.Get(trial, path) is { } value)
            {
                selected.Fields[path] = FixedValues.ToValue(value);
            }
        }

        return selected;
    }
}
