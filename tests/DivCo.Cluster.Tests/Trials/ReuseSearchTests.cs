using System.Reflection;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Tests.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>
/// The search for an earlier trial with the same settings, whose results can be reused. The
/// images may have changed since, so the search asks the server of a device for their hashes.
/// </summary>
public sealed class ReuseSearchTests : IDisposable
{
    private static readonly TrialId _earlier = new("earlier", 0),
        _later = new("later", 0);

    private static readonly TrialSpec _trial = new(Specs.Random().Trial) { Evaluation = null };

    private static readonly Device _other = Device("other/cpu0", "cpu avx512"),
        _own = Device("own/cpu0", TrainedFolder.Hardware);

    private readonly TrainedFolder _folder = new();
    private readonly FakeTimeProvider _time = new();
    private readonly List<string> _asked = [];
    private readonly ReuseSearch _results;

    /// <summary>Takes the place of a device's server: returns the hashes of the images for the ID of a device.</summary>
    private Func<string, Task<TrialData?>> _data = _ => Task.FromResult<TrialData?>(new TrialData("images", null));

    public ReuseSearchTests()
    {
        _folder.Write(_earlier, _trial, _trial.Steps);
        _folder.Trained.Add(_earlier, _trial, null);
        _results = new ReuseSearch(
            _later,
            _folder.Trained,
            StubGrain.Create<IGrainFactory>((method, arguments) => Grain(method, arguments[0]!)),
            _time,
            NullLogger.Instance
        );
    }

    [Fact]
    public async Task A_trial_with_devices_trains_after_one_search_without_results()
    {
        var data = new TaskCompletionSource<TrialData?>();
        _data = _ => data.Task;
        var search = _results.Find(State(run: 1), _own);
        _time.Advance(TimeSpan.FromSeconds(1));
        Assert.Equal((false, null), await search);

        // The search has continued in the background. So the next call returns its result, even if the trial has no device now.
        data.SetResult(new TrialData("other images", null));
        Assert.Equal((true, null), await _results.Find(State(run: 1), device: null));
        Assert.Equal((true, null), await _results.Find(State(run: 1), _own));
        Assert.Equal([_own.Id], _asked);

        Assert.Equal((true, null), await _results.Find(State(run: 2), _own));
        Assert.Equal([_own.Id, _own.Id], _asked);
    }

    [Fact]
    public async Task A_machine_that_does_not_answer_delays_no_trial_on_others()
    {
        _data = device =>
            device == _other.Id
                ? Task.FromException<TrialData?>(new TimeoutException())
                : Task.FromResult<TrialData?>(new TrialData("images", null));
        var (_, results) = await _results.Find(State(run: 1), device: null);
        Assert.True(results!.IsWhole);
        Assert.Equal([_other.Id, _own.Id], _asked);

        _asked.Clear();
        Assert.NotNull((await _results.Find(State(run: 2), _own)).Results);
        Assert.Equal([_own.Id], _asked);
    }

    [Fact]
    public async Task A_trial_that_loses_its_server_during_the_search_searches_again()
    {
        var answer = _data;
        _data = _ => Task.FromException<TrialData?>(new SiloUnavailableException());
        Assert.Equal((false, null), await _results.Find(State(run: 1), _own));

        _data = answer;
        Assert.NotNull((await _results.Find(State(run: 1), _own)).Results);
    }

    [Fact]
    public async Task A_trial_whose_search_fails_trains_and_says_why()
    {
        _data = _ => Task.FromException<TrialData?>(new IOException("stale handle"));
        Assert.Equal((true, null), await _results.Find(State(run: 1), _own));
        Assert.Mentions(_results.Remark!, "stale handle");
    }

    public void Dispose() => _folder.Dispose();

    private static TrialState State(int run) =>
        new() { Order = new TrialOrder(run, TrialHash.Of(_trial), _trial, new Resources(), false, []) };

    private static Device Device(string id, string hardwareClass) =>
        new(id, id.Split('/')[0], hardwareClass, new Uri("http://localhost"), "");

    private object Grain(MethodInfo method, object key) =>
        method.GetGenericArguments()[0] == typeof(IDevicePoolGrain)
            ? StubGrain.Create<IDevicePoolGrain>(
                (_, _) =>
                    Task.FromResult<IReadOnlyList<DeviceUse>>([new DeviceUse(_other, null), new DeviceUse(_own, null)])
            )
            : StubGrain.Create<IWorkerGrain>(
                (_, _) =>
                {
                    _asked.Add((string)key);
                    return _data((string)key);
                }
            );
}

/// <summary>A fake grain, so that a test needs no silo. One function answers all calls to the grain's interface.</summary>
public class StubGrain : DispatchProxy
{
    private Func<MethodInfo, object?[], object> _answer = null!;

    public static T Create<T>(Func<MethodInfo, object?[], object> answer)
        where T : class
    {
        var grain = Create<T, StubGrain>();
        ((StubGrain)(object)grain)._answer = answer;
        return grain;
    }

    protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) => _answer(targetMethod!, args!);
}
