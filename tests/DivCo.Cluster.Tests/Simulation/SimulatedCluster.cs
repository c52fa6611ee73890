using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>
/// A simulation of a sweep with three trials, from submission to end, on a virtual clock and with random faults. Silos die or are disconnected.
/// Messages are lost, repeated or late. Disks are full, records are lost or roll back, clocks differ, and reading data hangs. All servers and the
/// store stop at once, checkpoints are damaged, and devices come back with another hardware class. The sweep's folder is removed
/// or replaced, see <see cref="SimulatedFolders"/>. The seed alone determines these faults. The product's own functions make
/// all decisions.
/// </summary>
internal sealed class SimulatedCluster
{
    public const int TrialCount = 3;
    private const int Faults = 40,
        DataAnswers = Faults + 160,
        MostTicks = DataAnswers + 400;
    private const string Sweep = SimulatedRecord.Key;
    private const int TicksOfReminder = 20;
    private static readonly TimeSpan _tick = TimeSpan.FromSeconds(0.5);
    private static readonly SweepSpec _spec = Specs.Random(maxTrials: TrialCount, maxConcurrent: 2);

    private readonly Random _chance;
    private readonly Mistake _mistake;
    private readonly SimulatedWorker[] _workers;
    private readonly bool[] _up,
        _cut;
    private readonly TimeSpan[] _clocks;
    private readonly List<SimulatedTrial> _trials = [];
    private readonly SimulatedTraining _training;
    private readonly Resources _resources;
    private readonly int _losesRecords,
        _backsUp,
        _rollsBack,
        _stopsAll,
        _stops;
    private readonly Action<string>? _log;
    private readonly bool _isWatched,
        _changesClasses,
        _killsNodes,
        _preempts,
        _shouldContinue;
    private Action? _restore;
    private SimulatedSweep? _sweep;
    private bool _reminds;
    private int _ticks;

    /// <param name="log">Receives a log of the events, line by line. Null for no log.</param>
    /// <param name="disturbsDevices">True to add <see cref="SimulatedDevices"/>. Nodes then die by themselves only in every third schedule.</param>
    public SimulatedCluster(
        int seed,
        Mistake mistake,
        Action<string>? log = null,
        bool disturbsDevices = false,
        bool growsTrials = false
    )
    {
        GrowsTrials = growsTrials;
        _chance = new Random(seed);
        _mistake = mistake;
        Pool = new SimulatedPool(this);
        _log = log;
        Folders = new SimulatedFolders(this, seed, mistake);
        var nodes = _chance.Next(1, 4);
        _workers = [.. Enumerable.Range(0, nodes * 2).Select(i => new SimulatedWorker(i / 2, i % 2))];
        _up = [.. Enumerable.Repeat(true, nodes)];
        _cut = new bool[nodes];
        _clocks = [.. Enumerable.Range(0, nodes).Select(_ => TimeSpan.FromMinutes(_chance.Next(-2, 3)))];
        _losesRecords = _chance.Next(4) == 0 ? _chance.Next(10, Faults) : -1;
        _backsUp = _losesRecords < 0 && _chance.Next(3) == 0 ? _chance.Next(2, Faults - 5) : -1;
        _rollsBack = _backsUp < 0 ? -1 : _chance.Next(_backsUp + 1, Faults);
        _stopsAll = _chance.Next(4) == 0 ? _chance.Next(3, Faults) : -1;
        _changesClasses = _chance.Next(3) == 0 && !disturbsDevices;
        _killsNodes = !disturbsDevices || seed % 3 == 0;
        FaultyDevices = disturbsDevices ? new SimulatedDevices(this, _workers, seed, mistake) : null;
        _stops = _chance.Next(4) == 0 ? _chance.Next(5, Faults + 20) : -1;
        var dataHangs = _chance.Next(8) == 0 && !growsTrials;
        _isWatched = _chance.Next(2) == 0;
        _shouldContinue = _chance.Next(2) == 0;
        var most = dataHangs ? 1 : _chance.Next(1, 3);
        _resources = growsTrials ? WorkerCount.OpenIfAbsent(new()) : new() { Workers = WorkerCount.Between(1, most) };
        _preempts = growsTrials && seed % 2 == 1;
        _training = new SimulatedTraining(this, _chance, _workers, dataHangs, mistake);
        Invariants = new Invariants(
            this,
            _isWatched,
            mustNotWaitForData: dataHangs
                && _stops < 0
                && _losesRecords < 0
                && _rollsBack < 0
                && !_changesClasses
                && !disturbsDevices
                && !Folders.HasFaults,
            mistake
        );
    }

    /// <summary>True if the trials train for longer, and may use all devices.</summary>
    public bool GrowsTrials { get; }

    public DateTimeOffset Now { get; private set; } = DateTimeOffset.UnixEpoch;

    public SimulatedRecords Records { get; } = new();

    public SimulatedFolders Folders { get; }

    public SimulatedDisk Disk => Folders.Current;

    public SimulatedPool Pool { get; }

    /// <summary>Null if all devices stay healthy.</summary>
    public SimulatedDevices? FaultyDevices { get; }

    public Invariants Invariants { get; }

    /// <summary>True if this schedule restores a backup of the records.</summary>
    public bool RollsBack => _rollsBack >= 0;

    public bool HasAllowedInexact { get; private set; }

    /// <summary>Activations of the trials' grains, including those that another activation has replaced.</summary>
    public IReadOnlyList<SimulatedTrial> Trials => _trials;

    /// <summary>True if reading the data of trial 0 no longer hangs.</summary>
    public bool DataAnswer => _ticks >= DataAnswers;

    /// <summary>True if this is the last tick in which reading the data of trial 0 hangs.</summary>
    public bool IsEndOfHang => _ticks == DataAnswers - 1;

    public List<Device> Devices =>
        [
            .. _workers
                .Where(worker => _up[worker.Node])
                .Select(worker => FaultyDevices?.Describe(worker) ?? worker.Device),
        ];

    public bool IsFaulty => _ticks < Faults;

    /// <returns>The first violated invariant and its time. Null if all hold.</returns>
    public string? Run()
    {
        for (_ticks = 0; _ticks < MostTicks; _ticks++)
        {
            Folders.Disturb(_ticks, IsFaulty);
            Tick();
            if (Invariants.FindViolation(_sweep) is { } violation)
            {
                return $"at {Now - DateTimeOffset.UnixEpoch}: {violation}";
            }

            if (!IsFaulty && _sweep is { IsOver: true })
            {
                return _sweep
                    .State.Trials.Where(trial => trial.Phase == TrialPhase.Succeeded)
                    .Select(Invariants.FindIncompleteTraining)
                    .FirstOrDefault(reason => reason is not null);
            }
        }

        return $"forgotten: {_sweep?.State.Reason ?? "nobody leads the sweep"}; {string.Join("; ", _trials.Select(trial => $"{trial.State.Phase}, {trial.Note.Reason}"))}";
    }

    /// <summary>Returns the folder of a sweep with the same id and settings, but other images, which another cluster has trained for a while.</summary>
    public SimulatedDisk TrainElsewhere(int seed, int ticks)
    {
        var other = new SimulatedCluster(seed & ~1, Mistake.None);
        for (; other._ticks < ticks; other._ticks++)
        {
            other.Tick();
        }

        // The user's decisions are part of the folder.
        HasAllowedInexact |= other.HasAllowedInexact;
        return other.Disk;
    }

    public void Log(Func<string> what) =>
        _log?.Invoke($"{(Now - DateTimeOffset.UnixEpoch).TotalSeconds, 6:0.0} {what()}");

    /// <summary>Returns true if a fault of the given probability happens now.</summary>
    public bool Happens(double probability) => IsFaulty && _chance.NextDouble() < probability;

    public bool IsCut(int node) => _cut[node];

    public bool IsUp(Device device) => _up[device.Silo[0] - 'a'];

    public SimulatedWorker? WorkerOf(Device device) =>
        _workers.FirstOrDefault(worker => worker.Device.Id == device.Id && _up[worker.Node]);

    /// <summary>Returns a device's worker as seen from a node. Null if the worker is dead or disconnected from the node.</summary>
    public SimulatedWorker? FindReachableWorker(int node, Device device) =>
        WorkerOf(device) is { } worker && _up[node] && _cut[node] == _cut[worker.Node] ? worker : null;

    public int StepOf(int trial) =>
        (int)
            _workers
                .Where(worker => worker.Trial?.Index == trial)
                .Select(worker => worker.Holds?.Updates ?? 0)
                .DefaultIfEmpty(0)
                .Max();

    /// <summary>
    /// Returns the activation of a trial that a node can reach. If the node can't reach any, a new activation starts, and the old one can continue
    /// for a while.
    /// </summary>
    public SimulatedTrial TrialOf(int index, int node)
    {
        _trials.RemoveAll(trial => trial.IsOvertaken);
        var there = _trials.LastOrDefault(trial => trial.Index == index);
        if (there is null || _cut[there.Node] != _cut[node])
        {
            _trials.Add(there = new SimulatedTrial(this, index, node, _mistake));
        }

        return there;
    }

    private void Tick()
    {
        Now += _tick;
        Disturb();
        FaultyDevices?.Disturb(IsFaulty);
        _training.Train();
        _training.SendReports();
        if (_preempts)
        {
            Pool.SetUrgentTrial(isPresent: _ticks < 3 * Faults && _ticks % 30 >= 20);
            Pool.SetLimit(_ticks < 3 * Faults && _ticks % 50 >= 35 ? 2 : null);
        }

        Pool.RunTurn();
        RunGrains();
    }

    private void Disturb()
    {
        for (var node = 0; node < _up.Length; node++)
        {
            if (!_up[node] && (!IsFaulty || _chance.Next(6) == 0))
            {
                Revive(node);
            }
            else if (_killsNodes && Happens(0.02))
            {
                Kill(node);
            }

            _cut[node] = IsFaulty && (_cut[node] ? _chance.Next(8) > 0 : _chance.Next(60) == 0);
        }

        Records.IsFull = IsFaulty && (Records.IsFull ? _chance.Next(6) > 0 : _chance.Next(60) == 0);
        if (Happens(0.01) && _chance.Next(TrialCount) is var trial && Disk.Intact(trial) is [.., var damaged])
        {
            Log(() => $"{damaged.Name} of trial {trial} is damaged");
            Disk.Damage(trial, damaged.Name);
            Invariants.Excuse(trial, damaged.Name);
        }

        if (_ticks == _stopsAll)
        {
            Log(() => "all servers and the store stop");
            _training.SaveAll();
            KillAll();
            Records.IsFull = true;
        }

        if (_ticks == _losesRecords)
        {
            KillAll();
            Log(() => "all records are lost");
            Records.Lose();
            Pool.Lose();
            Invariants.Forget();
            _reminds = false;
        }

        if (_ticks == _backsUp)
        {
            _restore = BackUp();
        }

        if (_ticks == _rollsBack)
        {
            _restore!();
        }
    }

    /// <summary>Returns the action that takes the records back to this moment: all of them, or only that of the sweep.</summary>
    private Action BackUp()
    {
        var isWhole = _chance.Next(4) > 0;
        var restartsAll = _chance.Next(2) == 0;
        var records = Records.BackUp(key => isWhole || key == Sweep);
        var pool = Pool.BackUp();
        var reminds = _reminds;
        Log(() => "the records are backed up");
        return () =>
        {
            Log(() => isWhole ? "all records roll back" : "the record of the sweep rolls back");
            if (restartsAll)
            {
                KillAll();
            }

            _trials.Clear();
            _sweep = null;
            _reminds = reminds;
            Invariants.Forget();
            records();
            if (isWhole)
            {
                pool();
            }
        };
    }

    private void Revive(int node)
    {
        _up[node] = true;
        FaultyDevices?.Start(node);
        if (_changesClasses && _chance.Next(2) == 0)
        {
            var hardwareClass = _chance.Next(4) == 0 ? SimulatedWorker.FirstClass : SimulatedWorker.SecondClass;
            Log(() => $"node {node} comes back with the hardware class {hardwareClass}");
            _workers.Where(worker => worker.Node == node).ToList().ForEach(worker => worker.Replace(hardwareClass));
        }
    }

    public void KillAll() => Enumerable.Range(0, _up.Length).ToList().ForEach(Kill);

    public void Kill(int node)
    {
        _up[node] = false;
        Log(() => $"node {node} dies");
        foreach (var worker in _workers.Where(worker => worker.Node == node))
        {
            worker.Die();
        }

        _training.Forget(node);
        _trials.RemoveAll(trial => trial.Node == node);
        _sweep = _sweep?.Node == node ? null : _sweep;
    }

    /// <summary>Lets the client, the reminder, the coordinator and the trials act if it's their turn.</summary>
    private void RunGrains()
    {
        var node = Array.IndexOf(_up, true);
        if (node < 0)
        {
            return;
        }

        if (_sweep is { IsStale: true } && _ticks % 2 == 0)
        {
            Invariants.Forget();
            _sweep = new SimulatedSweep(this, _sweep.Node, _mistake, Now + _clocks[_sweep.Node]);
        }
        else if (_sweep is { IsStale: false, IsCurrent: false } && _ticks % 4 == 0)
        {
            Log(() => "the user runs the same command again");
            _sweep = null;
            Invariants.Forget();
            Submit(node);
        }

        var isDue = _reminds && _ticks % TicksOfReminder == 0;
        if (_sweep is null && Records.VersionOf(Sweep) > 0 && (isDue || _isWatched))
        {
            node = _chance.Next(_up.Length) is var other && _up[other] ? other : node;
            _sweep = new SimulatedSweep(this, node, _mistake, Now + _clocks[node]);
        }
        else if (_sweep is null && Records.VersionOf(Sweep) == 0)
        {
            Submit(node);
        }

        if (_sweep is { IsCurrent: true } && _ticks == _stops)
        {
            _sweep.Change(state => SweepControl.Stop(state, "stopped, as asked"));
        }
        else if (_sweep is { IsOver: true, State.Phase: SweepPhase.Stopped } && _shouldContinue && !IsFaulty)
        {
            Invariants.Forget();
            _sweep.Change(state => SweepControl.Resume(state, null));
        }

        if (
            _sweep is { IsCurrent: true, State: var shown }
            && shown.Trials.FirstOrDefault(shown.NeedsDecision) is { } waiting
            && _chance.Next(10) == 0
        )
        {
            Decide(waiting);
        }

        if (_ticks % 2 == 0)
        {
            _sweep?.RunTurn(_resources);
        }

        foreach (var trial in _trials.Where(trial => _up[trial.Node] && !trial.State.Phase.HasEnded()).ToList())
        {
            trial.RunTurn();
        }
    }

    /// <summary>Lets the user answer a trial that can't continue from its checkpoints.</summary>
    private void Decide(TrialRecord trial)
    {
        if (trial.Report.Conflict == TrialConflict.Unusable)
        {
            Log(() => $"the user restores the checkpoints of trial {trial.Index}");
            Disk.Restore(trial.Index, trial.Checkpoints);
            return;
        }

        Log(() => $"the user resumes trial {trial.Index} with --inexact");
        HasAllowedInexact = true;
        _sweep!.Change(state => SweepControl.Resume(state, trial.Index, null, inexact: true).Next!);
    }

    private void Submit(int node)
    {
        var record = new SimulatedRecord(this, _mistake);
        if (record.IsKnown)
        {
            _reminds = true;
            return;
        }

        var begun = SweepControl.Submit(record.State, _spec, Now, trace: null);
        if (_mistake == Mistake.RemindsAfterItWrites)
        {
            if (record.Write(begun) && !Happens(0.3))
            {
                _reminds = true;
            }

            return;
        }

        _reminds = true;
        if (!Happens(0.3))
        {
            record.Write(begun);
        }
    }
}
