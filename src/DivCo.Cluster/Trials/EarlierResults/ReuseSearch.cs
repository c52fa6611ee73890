using DivCo.Cluster.Devices;
using DivCo.Protocol;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The search for an earlier trial whose results a new trial can reuse. It can begin before the new trial has
/// devices. Reading the data set may take minutes, so the new trial asks repeatedly until the search has ended.
/// </summary>
internal sealed class ReuseSearch(
    TrialId id,
    ReuseIndex reuseIndex,
    IGrainFactory grains,
    TimeProvider time,
    ILogger log
)
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Hardware classes for which the search found no results, so that the trial
    /// has to train there. Devices of one class compute equal results bit for bit.
    /// </summary>
    private readonly HashSet<string> _withoutResults = [];

    private Task<ReusedResults?>? _search;

    /// <summary>Hardware class of the devices that the trial had when the search began. Null if the trial had no devices.</summary>
    private string? _searchedClass;

    /// <summary>The trial's current run, and the run for which the search was started.</summary>
    private (string TrialHash, int Number) _run,
        _searchedRun;

    /// <summary>
    /// Trials that were already checked while this one waits for devices. The
    /// next search skips them and checks only trials that have appeared since then.
    /// </summary>
    private IReadOnlyList<TrialId> _seen = [];

    /// <summary>Why the trial takes less than users would expect from the last search, see <see cref="ReuseDecision"/>. Null if it doesn't.</summary>
    public string? Remark { get; private set; }

    /// <summary>
    /// Starts a search, or waits up to a second for the running one. Without devices, the trial takes only complete results, because
    /// partial ones may still grow. With devices, it searches once per run and hardware class. If there are no results, it has to train.
    /// </summary>
    /// <param name="device">One of the trial's devices. Null if the trial has no devices yet.</param>
    /// <returns>
    /// Whether the search has ended, and the results that it found. The results are null if there are none, or if the search hasn't ended.
    /// </returns>
    public async Task<(bool HasEnded, ReusedResults? Results)> Find(TrialState state, Device? device)
    {
        _run = (state.Order!.TrialHash, state.Order.Run);
        if (_searchedRun != _run)
        {
            if (!(await WaitForSearch()).HasEnded)
            {
                return (false, null);
            }

            _searchedRun = _run;
            _seen = [];
            _withoutResults.Clear();
        }

        if (_search is null)
        {
            var hardwareClass = device?.GetClass(TrainingWay.Of(state.Order.Trial).Runtime);
            if (hardwareClass is not null && _withoutResults.Contains(hardwareClass))
            {
                return (true, null);
            }

            _search = Search(state, device);
            _searchedClass = hardwareClass;
        }

        var (hasEnded, results) = await WaitForSearch();
        if (hasEnded && results is null && _searchedClass is not null)
        {
            _withoutResults.Add(_searchedClass);
        }

        return (hasEnded, results);
    }

    private async Task<(bool HasEnded, ReusedResults? Results)> WaitForSearch()
    {
        if (_search is not { } search)
        {
            return (true, null);
        }

        await ((Task)search) // SuppressThrowing needs a task without a result
            .WaitAsync(_timeout, time)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
        if (!search.IsCompleted)
        {
            return (false, null);
        }

        _search = null;
        try
        {
            return (true, await search);
        }
        catch (Exception e)
        {
            log.LogWarning("{Trial}: the search for earlier results failed: {Message}", id, e.Message);
            if (_searchedClass is null)
            {
                return (true, null);
            }

            // If the device's server is gone, the trial will get another device, and search there.
            Remark =
                e is OrleansException
                    ? null
                    : $"trains from the beginning: the search for earlier results failed: {e.Message}";
            return (Remark is not null, null);
        }
    }

    private async Task<ReusedResults?> Search(TrialState state, Device? device)
    {
        var order = state.Order!;
        var except = device is null ? _seen : [];
        var earlier = await Task.Run(() => ResultReuse.SelectTrusted(reuseIndex.Find(id, order.Trial, except)));
        if (earlier.Count == 0)
        {
            Remark ??= device is null ? null : await Task.Run(() => reuseIndex.FindDeleted(id, order.Trial));
            return null;
        }

        var candidates = device is null ? await GetOneDevicePerClass() : [device];
        if (candidates.Count == 0)
        {
            return null; // the cluster has no devices now, so the trial can't start and will search again
        }

        _seen = [.. _seen, .. earlier.Select(trial => trial.Id)];
        List<ReuseDecision> decisions = [];
        foreach (var candidate in candidates)
        {
            if (await Read(candidate, order, isLeased: device is not null) is { } data)
            {
                foreach (
                    var trial in earlier.TakeWhile(_ => decisions is not [.., { Found.IsWhole: true, Remark: null }])
                )
                {
                    var history = await reuseIndex.ReadHistory(trial.Id);
                    var hardwareClass = candidate.GetClass(TrainingWay.Of(order.Trial).Runtime);
                    decisions.Add(ResultReuse.Choose(order, trial, history, hardwareClass, data));
                }
            }
        }

        var bestFirst = decisions
            .Where(decision => decision.Found is { IsWhole: true } || device is not null)
            .OrderByDescending(decision => decision.Rank);
        foreach (var (reusable, remark) in bestFirst)
        {
            var results = reusable is null ? null : await Task.Run(() => reuseIndex.CopyResults(id, order, reusable));
            if (reusable is null || results is not null)
            {
                Remark = remark;
                return results;
            }
        }

        return null;
    }

    private async Task<IReadOnlyList<Device>> GetOneDevicePerClass() =>
        [
            .. (await grains.GetGrain<IDevicePoolGrain>(0).List())
                .Select(use => use.Device)
                .Where(device => device.WithoutLibtorch is null)
                .DistinctBy(device => device.HardwareClass),
        ];

    /// <summary>
    /// Asks the device's server for the hashes of the images on which the trial would train there. Reading a large folder may take
    /// longer than the timeout of a call. If the trial has leased the device, the call is repeated until the server answers, because the
    /// server has to read the images anyway. Any other server gets only one call: it may be down, and the trial can train elsewhere.
    /// </summary>
    /// <returns>Null if the server can't read the images, or didn't answer.</returns>
    private async Task<TrialData?> Read(Device device, TrialOrder order, bool isLeased)
    {
        do
        {
            try
            {
                return await grains.GetGrain<IWorkerGrain>(device.Id).Data(id.Sweep, order.Identity, order.Trial);
            }
            catch (TimeoutException)
            {
                // The server is still reading the images, or is down.
            }
        } while (isLeased && _run == _searchedRun);

        return null;
    }
}
