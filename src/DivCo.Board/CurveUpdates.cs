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
    public const int MostTrials = 200;

    /// <summary>Long histories take a while to read. So the pause before the next reading is this many times as long as the last one took.</summary>
    private const int PauseFactor = 10;

    private readonly Dictionary<string, Trial> _changed = [];
    private DateTimeOffset _dueAt;

    /// <summary>Returns an event with the curves that are due, or none. Those of a trial that no longer runs are due at once.</summary>
    public async Task<IEnumerable<SseItem<string>>> Next(Sweep sweep, IEnumerable<Trial> changed)
    {
        foreach (var trial in changed.Where(trial => trial.State != State.Queued))
        {
            _changed[trial.Id] = trial;
        }

        var start = Routes.Now;
        var due = _changed.Values.Where(trial => trial.State != State.Running || start >= _dueAt).ToList();
        List<object> curves = [];
        foreach (var trial in due)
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
