using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using Microsoft.Extensions.Time.Testing;
using static DivCo.Cluster.Tests.Devices.TestPool;

namespace DivCo.Cluster.Tests.Devices;

public sealed class CordonTests
{
    private static readonly Device[] _devices = [.. CreateServer("a", 2), .. CreateServer("b", 2)];
    private static readonly string[] _servers = ["a", "b", "control"];

    private readonly TestPool _pool = new(_devices);

    [Fact]
    public void Trials_leave_a_server_that_an_operator_cordons_even_if_they_must_wait()
    {
        _pool.Submit("bob", trials: 3);
        Apply(new Cordon("a", CordonCause.Operator, "new fans"));
        Assert.All(_pool.State.Leases.Values, lease => Assert.Equal("b", lease.Devices[0].Silo));
        Assert.Equal(2, _pool.State.Leases.Count);
        Assert.Mentions(_pool.Pauses[0], "bob/0", "a is cordoned", "new fans");

        Apply();
        Assert.Equal(3, _pool.State.Leases.Count);
    }

    [Fact]
    public void A_trial_leaves_if_any_core_of_its_worker_is_cordoned()
    {
        _pool.Ask(new("bob/0", 1) { Threads = 2 });
        Apply(new Cordon("a/cpu1", CordonCause.Operator, "slow"));
        Assert.Equal("b", _pool.Locate("bob/0"));
    }

    [Fact]
    public void A_trial_stays_on_a_GPU_that_fills_up()
    {
        _pool.Submit("bob");
        Apply(new Cordon("a/cpu0", CordonCause.Device, "full"));
        Assert.Equal("a", _pool.Locate("bob/0"));
        Assert.Empty(_pool.Pauses);
    }

    /// <summary>A pause would wait for a checkpoint that the worker can't write.</summary>
    [Fact]
    public void A_trial_whose_folder_hangs_never_pauses_and_keeps_its_devices_until_it_has_others()
    {
        _pool.Limit(new Quota("bob", new(["bob"])) { MaxDevices = 2 });
        _pool.Submit("bob", workers: 2);
        _pool.Submit("ann", workers: 2, priority: 1);
        Apply(new("a", CordonCause.Folder, "hangs"), new("a", CordonCause.Operator, "its mount"));
        Assert.Equal("aa", _pool.Locate("bob/0"));

        _pool.End("ann/0");
        Assert.Equal("bb", _pool.Locate("bob/0"));
        Assert.Empty(_pool.Pauses);
    }

    [Fact]
    public void A_folder_that_hangs_everywhere_moves_no_trial_to_the_server_that_recovers_first()
    {
        var time = new FakeTimeProvider();
        var hangs = new HangingFolders(time);
        hangs.Report("a", hangs: true, _servers);
        hangs.Report("b", hangs: true, _servers);
        Assert.Equal(["a", "b"], hangs.Binding.Select(cordon => cordon.Name));

        hangs.Report("control", hangs: true, _servers);
        hangs.Report("a", hangs: false, _servers);
        Assert.Equal(["b", "control"], hangs.Cordons.Select(cordon => cordon.Name));
        Assert.Empty(hangs.Binding);

        time.Advance(DevicePool.RenewalTimeout);
        hangs.Report("a", hangs: false, ["a", "b"]);
        Assert.Equal("b", Assert.Single(hangs.Binding).Name);
    }

    [Theory]
    [InlineData("control", "repair", "a gone control")]
    [InlineData("b/cpu1", "repair", "a gone b/cpu1")]
    [InlineData("a", "another reason", "gone a")]
    [InlineData("a", null, "gone")]
    [InlineData("gone", null, "a")]
    [InlineData("control", null, "a gone")]
    public void An_operator_cordons_what_runs_and_lifts_what_an_operator_has_set(
        string name,
        string? reason,
        string left
    ) => Assert.Equal(left, string.Join(' ', Change(name, reason).Next!.Select(cordon => cordon.Name)));

    [Theory]
    [InlineData("b/cpu7", "typo", "a, b, control")]
    [InlineData("a/cpu0", null, "--lift a")]
    [InlineData("b", null, "hangs")]
    public void A_change_that_would_do_nothing_is_refused(string name, string? reason, string advice) =>
        Assert.Mentions(Change(name, reason).Refusal, advice);

    private static (List<Cordon>? Next, string? Refusal) Change(string name, string? reason)
    {
        Cordon[] cordons =
        [
            new("a", CordonCause.Operator, "fans"),
            new("gone", CordonCause.Operator, "fans"),
            new("b", CordonCause.Folder, "hangs"),
        ];
        return CordonRules.Change(cordons, name, reason, _servers, _devices);
    }

    private void Apply(params Cordon[] cordons)
    {
        _pool.Devices = [.. CordonRules.Apply(_devices, cordons)];
        _pool.Wait(0);
    }
}
