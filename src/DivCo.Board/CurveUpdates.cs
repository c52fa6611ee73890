using System.Net.ServerSentEvents;
using DivCo.Api.V1;
using Grpc.Core;

namespace DivCo.Board;

/// <summary>
/// Sends an open page the curves of trials that have changed. They're part of its event stream, so the last points still arrive when the server
/// shuts down.
/// </summary>
internal sealed class CurveUpdates(Api cluster, CurveChoice choice)
{
    /// <summary>The most trials in a chart. <c>sweep.js</c> has the same number.</summary>
    private const int MostTrials = 200;

    /// <summary>Long histories take a while to read. So the pause before the next reading is this many times as long as the last one took.</summary>
    private const int PauseFactor = 10;

    private readonly Dictionary<string, ulong> _revisions = [];
    private readonly Dictionary<string, (Sweep Sweep, Trial Trial)> _changed = [];
    private DateTimeOffset _dueAt;

    /// <summary>Returns an event with the curves that are due, or none. Those of a trial that no longer runs are due at once.</summary>
    /// <param name="trials">Trials that may have changed.</param>
    public async Task<IEnumerable<SseItem<string>>> Next(IEnumerable<(Sweep Sweep, Trial Trial)> trials)
    {
        foreach (var (sweep, trial) in trials.Where(one => one.Trial is not { State: State.Queued, StartedAt: null }))
        {
            if (!_revisions.TryGetValue(trial.Id, out var known) || known != trial.Revision)
            {
                _revisions[trial.Id] = trial.Revision;
                _changed[trial.Id] = (sweep, trial);
            }
        }

        var ended = _changed.Values.Where(one => one.Trial.State != State.Running).Select(one => one.Trial.Id).ToList();
        if (ended.Count > MostTrials)
        {
            // The page was hidden for long. It loads only those of these curves that it shows.
            ended.ForEach(id => _changed.Remove(id));
            return [Live.Data("outdated", ended)];
        }

        var start = Routes.Now;
        var due = _changed.Values.Where(one => one.Trial.State != State.Running || start >= _dueAt).ToList();
        List<object> curves = [];
        foreach (var (sweep, trial) in due)
        {
            try
            {
                curves.Add(await TrialCurves.Read(cluster, sweep, trial, choice));
                _changed.Remove(trial.Id);
            }
            catch (RpcException)
            {
                // The next update retries. The page's other changes must not get lost, and their calls report an outage.
            }
        }

        if (curves.Count == 0)
        {
            return [];
        }

        _dueAt = start + ((Routes.Now - start) * PauseFactor);
        return [Live.Data("curves", curves)];
    }
}
