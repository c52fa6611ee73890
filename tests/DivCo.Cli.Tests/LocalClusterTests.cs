using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Cli.Tests;

public sealed class LocalClusterTests
{
    [Theory]
    [InlineData(1, 1, 1, 8, "cpu:1")] // one trial at a time needs one device
    [InlineData(1, 8, 1, 2, "cpu:2")] // never more devices than cores
    [InlineData(4, 1, 1, 2, "cpu:4")] // more devices than cores if one trial needs them
    [InlineData(2, 1, 2, 2, "cpu:1")]
    [InlineData(3, 1, 2, 2, "cpu:2")]
    public void Without_devices_a_sweep_gets_what_it_can_use(
        int workers,
        int trials,
        int processes,
        int cores,
        string devices
    ) =>
        Assert.All(
            DeviceAssignment.Assign(
                DeviceChoice.Cpu(cores),
                DeviceAssignment.CountUsable(workers, trials, cores),
                processes
            ),
            each => Assert.Equal(devices, $"{each}")
        );

    [Theory]
    [InlineData(4, 2, "cuda:0,1 cuda:2,3")]
    [InlineData(3, 2, "cuda:0,1 cuda:2,3")]
    [InlineData(2, 1, "cuda:0,1")]
    [InlineData(8, 2, "cuda:0,1,2,3 cuda:0,1,2,3")]
    public void GPUs_are_divided_or_shared_among_the_processes(int count, int processes, string devices) =>
        Assert.Equal(
            devices,
            string.Join(' ', DeviceAssignment.Assign(DeviceChoice.Parse("cuda:0,1,2,3")!, count, processes))
        );

    [Fact]
    public void A_server_is_started_again_unless_it_died_five_times_within_a_minute()
    {
        Assert.True(Allows(137, 5));
        Assert.True(Allows(137, 0, 1, 2, 3));
        Assert.False(Allows(137, 0, 1, 2, 3, 59));
        Assert.True(Allows(137, 0, 1, 2, 3, 60));
        Assert.True(Allows(ServerExitCode.OrderlyRestart, 0, 1, 2, 3, 4, 5));

        static bool Allows(int exitCode, params int[] seconds)
        {
            var policy = new RestartPolicy();
            return seconds.All(second => policy.Allows(exitCode, TimeSpan.FromSeconds(second)));
        }
    }
}
