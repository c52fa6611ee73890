using DivCo.Cluster.Devices;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Devices;

public sealed class AnnouncedDevicesTests
{
    private readonly FakeTimeProvider _time = new();
    private readonly AnnouncedDevices _announced;

    public AnnouncedDevicesTests() => _announced = new AnnouncedDevices(_time);

    [Fact]
    public void A_silent_silo_is_forgotten_and_one_that_repeats_itself_is_not()
    {
        _announced.Announce("a", [Of("a")]);
        _announced.Announce("b", [Of("b")]);
        _time.Advance(TimeSpan.FromSeconds(6));
        _announced.Announce("b", [Of("b")]);
        _time.Advance(TimeSpan.FromSeconds(6));
        Assert.Equal(["a"], _announced.RemoveSilent());
        Assert.Equal(["b/cpu0"], _announced.Devices.Select(device => device.Id));
    }

    [Fact]
    public void Only_a_new_or_restarted_device_is_news()
    {
        Assert.True(_announced.Announce("a", [Of("a")]));
        Assert.False(_announced.Announce("a", [Of("a")]));
        Assert.True(_announced.Announce("a", [Of("a") with { Incarnation = "next" }]));
    }

    [Fact]
    public void A_silo_that_shuts_down_offers_only_its_leased_devices_until_it_has_restarted()
    {
        var leased = Of("a");
        Device[] devices = [leased, leased with { Id = "a/cpu1" }];
        var pool = new DevicePoolState { Leases = { ["t/0"] = new Lease("t/0", 1, [leased]) } };
        _announced.Close("a", devices);
        _announced.Announce("a", devices);
        Assert.Equal([leased], _announced.FindUsable(pool));

        Device[] restarted = [.. devices.Select(device => device with { Incarnation = "next" })];
        _announced.Announce("a", restarted);
        Assert.Equal(restarted, _announced.FindUsable(pool));
    }

    [Fact]
    public void A_pool_that_has_moved_counts_leased_devices_as_announced()
    {
        _announced.Restore([new Lease("t/0", 1, [Of("a")])]);
        Assert.Equal([Of("a")], _announced.Devices);
    }

    private static Device Of(string silo) => new($"{silo}/cpu0", silo, "avx2", new Uri("http://127.0.0.1:1"), "1");
}
