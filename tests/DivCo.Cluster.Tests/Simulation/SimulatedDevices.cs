using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>
/// Devices that fill up, break or hang, and that may recover. The first device stays healthy. This class plays the part of
/// <see cref="LocalDevice"/> and <see cref="BuiltInTrial"/>; the product's functions decide about hangs and tries.
/// </summary>
internal sealed class SimulatedDevices(
    SimulatedCluster cluster,
    IReadOnlyList<SimulatedWorker> workers,
    int seed,
    Mistake mistake
)
{
    private static readonly TimeSpan _patience = TimeSpan.FromSeconds(4);
    private static readonly TimeSpan _tick = TimeSpan.FromSeconds(0.5);

    private readonly Random _chance = new(~seed);
    private readonly Dictionary<SimulatedWorker, Health> _health = workers.ToDictionary(
        worker => worker,
        _ => new Health()
    );

    /// <summary>The times at which the nodes that are restarting in order will exit.</summary>
    private readonly Dictionary<int, DateTimeOffset> _exits = [];

    private enum Defect
    {
        None,
        Full,
        Broken,
        Hung,
    }

    public Device Describe(SimulatedWorker worker)
    {
        var health = _health[worker];
        var isUntested = health.HasFailedTest && mistake != Mistake.OffersFailedDevices;
        var isClosed = isUntested || health.Defect == Defect.Full || _exits.ContainsKey(worker.Node);
        return worker.Device with
        {
            IsUntested = isUntested,
            Cordon = isClosed ? new(worker.Device.Id, CordonCause.Device, "it is out of service") : null,
        };
    }

    public void Disturb(bool isFaulty)
    {
        foreach (var (worker, health) in _health.Skip(1))
        {
            if (health.Defect == Defect.None && isFaulty && _chance.Next(10) == 0)
            {
                health.Defect = (Defect)_chance.Next(1, 4);
                health.RecoversAt = _chance.Next(2) == 0 ? cluster.Now.AddSeconds(_chance.Next(60)) : null;
                cluster.Log(() => $"{worker.Device.Id} is {health.Defect}");
            }
            else if (health.Defect != Defect.None && cluster.Now >= health.RecoversAt)
            {
                health.Defect = Defect.None;
                cluster.Log(() => $"{worker.Device.Id} recovers");
            }

            if (health.HasFailedTest && cluster.Now >= health.TestedAt + _patience)
            {
                Test(health);
            }
        }

        foreach (var (node, _) in _exits.Where(exit => cluster.Now >= exit.Value).ToList())
        {
            _exits.Remove(node);
            cluster.Kill(node);
        }
    }

    /// <summary>Tests the devices of a node's new process.</summary>
    public void Start(int node)
    {
        _exits.Remove(node);
        foreach (var (_, health) in _health.Where(entry => entry.Key.Node == node))
        {
            Test(health);
            health.Watch = null;
        }
    }

    public bool IsStuck(SimulatedWorker worker) => _health[worker] is { Defect: Defect.Hung } or { Watch: not null };

    /// <summary>Returns true if a worker's thread can compute now. Otherwise, lets it meet its device's defect.</summary>
    public bool TryCompute(SimulatedWorker worker)
    {
        var health = _health[worker];
        if (health.HasFailedTest)
        {
            cluster.Invariants.Report($"{worker.Device.Id} computes, although it has failed its test");
        }

        if (IsStuck(worker))
        {
            var watch = health.Watch ?? new StallWatch(_patience);
            health.Watch = watch.Next(
                new WorkerSample { MustProgress = mistake != Mistake.WaitsForHungDevices },
                _tick
            );
            if (health.Watch.IsHung)
            {
                Fail(worker, Defect.Hung);
            }

            return false;
        }

        if (health.Defect == Defect.None)
        {
            return true;
        }

        Fail(worker, health.Defect);
        return false;
    }

    private void Test(Health health)
    {
        health.HasFailedTest = health.Defect is Defect.Broken or Defect.Hung;
        health.TestedAt = cluster.Now;
    }

    private void Fail(SimulatedWorker worker, Defect defect)
    {
        var trial = cluster.TrialOf(worker.Trial!.Value.Index, worker.Node);
        var failure = new WorkerFailure(worker.Participant.Promised, Updates: 0, $"{worker.Device.Id}: {defect}")
        {
            DeviceId = worker.Device.Id,
            IsHang = defect == Defect.Hung,
            HasEnded = defect != Defect.Full,
            MemoryAdvice = defect == Defect.Full ? "use less" : null,
        };
        trial.ReportFailure(failure);
        if (defect == Defect.Broken)
        {
            cluster.Kill(worker.Node);
            return;
        }

        worker.Dismiss(trial.Index);
        _exits.TryAdd(worker.Node, cluster.Now.AddSeconds(2));
        foreach (var neighbour in workers.Where(other => other.Node == worker.Node))
        {
            neighbour.IsLeaving = true;
        }
    }

    private sealed class Health
    {
        public Defect Defect { get; set; }

        /// <summary>Null if the defect stays.</summary>
        public DateTimeOffset? RecoversAt { get; set; }

        public bool HasFailedTest { get; set; }

        public DateTimeOffset TestedAt { get; set; }

        /// <summary>Null unless the device's thread hangs. It does so until its process ends, even if the device recovers.</summary>
        public StallWatch? Watch { get; set; }
    }
}
