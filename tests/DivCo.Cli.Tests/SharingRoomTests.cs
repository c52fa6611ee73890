using DivCo.Cli.Commands;

namespace DivCo.Cli.Tests;

public sealed class SharingRoomTests
{
    private const long GiB = 1L << 30;

    private static readonly SharingRoom _room = new(
        Trials: 100,
        Gpus: 2,
        FreeGpuBytes: 24 * GiB,
        Cores: 32,
        HostBytes: 64 * GiB
    );

    [Theory]
    [InlineData(1, 16)]
    [InlineData(2, 12)]
    [InlineData(4, 6)]
    [InlineData(5, 4)]
    [InlineData(7, 2)]
    [InlineData(100, 2)]
    public void Up_to_eight_trials_share_half_of_a_GPU(int gibibytes, int devices) =>
        Assert.Equal(devices, _room.CountDevices(gibibytes * GiB, hostBytes: GiB));

    [Fact]
    public void The_trials_the_cores_and_the_main_memory_limit_the_devices_too()
    {
        Assert.Equal(3, (_room with { Trials = 3 }).CountDevices(GiB, GiB));
        Assert.Equal(10, (_room with { Cores = 10 }).CountDevices(GiB, GiB));
        Assert.Equal(4, _room.CountDevices(GiB, hostBytes: 8 * GiB));
        Assert.Equal(2, (_room with { Cores = 1 }).CountDevices(GiB, GiB));
    }
}
