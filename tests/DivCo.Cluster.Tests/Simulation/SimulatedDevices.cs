using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>
/// Devices that fill up, break or hang, and that may recover. The first device stays healthy. This class plays the part of
/// <see cref="LocalDevice"/> and <see cref="BuiltInTrial"/>; the product's functions decide about hangs, blame and pauses.
/// </summary>
internal sealed class SimulatedDevices(
    SimulatedCluster cluster,
    IReadOnlyList<SimulatedWorker> workers,
    int seed,
    Mistake mistake
)
{
    private const long Memory = 80L << 30;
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
        Crowded,
        Broken,
        Hung,
    }

    /// <summary>True once something has happened that a trial can't tell from a crash of its own, such as a node's death.</summary>
    public bool HasUnexplainedCrash { get; set; }

    public Device Describe(SimulatedWorker worker)
    {
        var health = _health[worker];
        var taken = health.Defect switch
        {
            Defect.Full => Memory,
            Defect.Crowded => Memory / 2,
            _ => 0,
        };
        var closed = _exits.ContainsKey(worker.Node) ? "its server shuts down" : null;
        return worker.Device with
        {
            MemoryBytes = Memory,
            TakenBytes = taken,
            IsUntested = health.History.HasFailedTest,
            QuarantineReason = GpuHistory.ExplainFull(taken, Memory) ?? health.History.QuarantineReason ?? closed,
        };
    }

    public void Disturb(bool isFaulty)
    {
        foreach (var (worker, health) in _health.Skip(1))
        {
            if (health.Defect == Defect.None && isFaulty && _chance.Next(10) == 0)
            {
                health.Defect = (Defect)_chance.Next(1, 5);
                health.RecoversAt = _chance.Next(2) == 0 ? cluster.Now.AddSeconds(_chance.Next(60)) : null;
                cluster.Log(() => $"{worker.Device.Id} is {health.Defect}");
            }
            else if (health.Defect != Defect.None && cluster.Now >= health.RecoversAt)
            {
                health.Defect = Defect.None;
                cluster.Log(() => $"{worker.Device.Id} recovers");
            }

            if (health.History.QuarantineReason is not null && health.History.IsTestDue(_patience, cluster.Now))
            {
                health.History = health.History.PassTest();
                Test(health);
            }
        }

        foreach (var (node, _) in _exits.Where(exit => cluster.Now >= exit.Value).ToList())
        {
            _exits.Remove(node);
            cluster.EndProcess(node);
        }
    }

    /// <summary>Tests the devices of a node's new process.</summary>
    public void Start(int node)
    {
        _exits.Remove(node);
        foreach (var (_, health) in _health.Where(entry => entry.Key.Node == node))
        {
            Test(health);
            HasUnexplainedCrash |= health.AwaitsTest && health.Defect is not (Defect.Broken or Defect.Hung);
            health.AwaitsTest = false;
            health.Watch = null;
        }
    }

    public bool IsStuck(SimulatedWorker worker) => _health[worker] is { Defect: Defect.Hung } or { Watch: not null };

    /// <summary>Returns true if a worker's thread can compute now. Otherwise, lets it meet its device's defect.</summary>
    public bool TryCompute(SimulatedWorker worker)
    {
        var health = _health[worker];
        if (IsStuck(worker))
        {
            var watch = health.Watch ?? new StallWatch(_patience);
            health.Watch = watch.Next(
                new WorkerSample { MustProgress = mistake != Mistake.WaitsForHungDevices },
                _tick
            );
            if (health.Watch.IsHung)
            {
                Fail(worker, DeviceFaultKind.Hang);
            }

            return false;
        }

        if (health.Defect == Defect.None)
        {
            return true;
        }

        Fail(worker, health.Defect == Defect.Broken ? DeviceFaultKind.Error : DeviceFaultKind.Crowded);
        return false;
    }

    private void Test(Health health)
    {
        if (health.Defect is Defect.Broken or Defect.Hung && mistake != Mistake.DoesNotTestDevices)
        {
            health.History = health.History.FailTest($"{health.Defect}", cluster.Now);
        }
    }

    private void Fail(SimulatedWorker worker, DeviceFaultKind kind)
    {
        var health = _health[worker];
        var trial = cluster.TrialOf(worker.Trial!.Value.Index, worker.Node);
        var fault = new DeviceFault(Describe(worker), worker.Participant.Promised, kind, $"{worker.Device.Id}: {kind}")
        {
            WasFrugal = trial.State.Faults.WasCrowded,
        };
        var blamesDevice = trial.ReportFault(fault);
        HasUnexplainedCrash |= blamesDevice is null;
        health.AwaitsTest = kind != DeviceFaultKind.Crowded;
        if (blamesDevice != false)
        {
            health.History = health.History.AddFault(kind, fault.Cause, cluster.Now);
        }

        if (kind == DeviceFaultKind.Error)
        {
            cluster.EndProcess(worker.Node);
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

        public GpuHistory History { get; set; } = new();

        /// <summary>Null unless the device's thread hangs. It does so until its process ends, even if the device recovers.</summary>
        public StallWatch? Watch { get; set; }

        public bool AwaitsTest { get; set; }
    }
}
