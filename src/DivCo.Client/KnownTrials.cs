using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Client;

/// <summary>The trials that one call of Watch has sent. After its first answer, it sends only those that have changed.</summary>
internal sealed class KnownTrials
{
    private readonly SortedList<int, Trial> _trials = [];

    /// <summary>Adds the unchanged trials to an answer. They are shared with earlier answers, so their ranks change there too.</summary>
    public void Complete(SweepStatus answer)
    {
        var isWhole = answer.Trials.Count >= (answer.Counts?.Total ?? 0);
        if (isWhole)
        {
            _trials.Clear();
        }

        foreach (var trial in answer.Trials)
        {
            _trials[TrialId.Parse(trial.Id).Index] = trial;
        }

        foreach (var (place, index) in answer.Ranking.Index())
        {
            _trials.GetValueOrDefault(index)?.Rank = place + 1;
        }

        answer.Ranking.Clear();
        answer.Trials.Clear();
        answer.Trials.AddRange(_trials.Values);
    }
}
