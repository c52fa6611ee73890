using DivCo.Api.V1;

namespace DivCo.Cli.Output;

/// <summary>The warnings about skipped updates while a command follows a sweep. One bad row hits all trials, so only the first few get one.</summary>
internal sealed class SkipWarnings
{
    private const int MostTrials = 3;

    private readonly HashSet<string> _seen = [];

    /// <summary>Returns the warnings that this revision of the sweep adds. A trial that has diverged gets none: its reason explains that.</summary>
    public List<string> Take(Sweep sweep)
    {
        List<string> warnings = [];
        foreach (var trial in sweep.Status.Trials.Where(one => one is { FirstSkip: not "", Diverged: false }))
        {
            if (!_seen.Add(trial.Id))
            {
                continue;
            }

            if (_seen.Count <= MostTrials)
            {
                warnings.Add($"{trial.Id}: {trial.FirstSkip}");
            }
            else if (_seen.Count == MostTrials + 1)
            {
                warnings.Add($"more trials skip optimizer steps; '{Display.Program} why {sweep.Id}' lists them");
            }
        }

        return warnings;
    }
}
