using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using Microsoft.Extensions.Logging.Abstractions;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

public sealed class TrainingSessionTests
{
    /// <summary>The trial's grain uses the number of updates and the obstacle in a report to notice that the training has stalled.</summary>
    [Fact]
    public void A_report_has_the_updates_and_the_obstacle_of_this_moment()
    {
        var device = new Device("a/cpu0", "a", "avx2", new Uri("http://127.0.0.1:1"), "1");
        var ticket = new WorkerTicket("t/0", "hash", new TrialSpec(), new Resources(), LeaseToken: 1);
        var trial = new IdleTrial(ticket);
        using var session = new TrainingSession(device, _ => trial, NullLogger<TrainingSession>.Instance);
        Assert.Equal(0, session.Report(ticket, null)!.Updates);
        (trial.Updates, trial.Obstacle) = (7, new Obstacle("cannot write"));
        var report = session.Report(ticket, null)!;
        Assert.Equal((7L, new Obstacle("cannot write")), (report.Updates, report.Obstacle));
        Assert.False(report.IsNews(report with { Updates = 5 }));
        Assert.True(report.IsNews(report with { Obstacle = null }));
        Assert.True(report.IsNews(null));
    }

    private sealed class IdleTrial(WorkerTicket ticket) : IDeviceTrial
    {
        public WorkerTicket Ticket => ticket;

        public Obstacle? Obstacle { get; set; }

        public long Updates { get; set; }

        public void Notify() { }

        public void Preload() { }

        public IDisposable ShareState(string deviceId, uint epoch, QuorumCommit commit) => new MemoryStream();

        public DeviceExit Execute(
            QuorumAction action,
            Prepare assignment,
            Func<bool> stopRequested,
            CancellationToken abort
        ) => throw new NotSupportedException();

        public void Dispose() { }
    }
}
