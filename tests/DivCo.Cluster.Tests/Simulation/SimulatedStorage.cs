using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Simulation;

internal enum Outcome
{
    Written,

    /// <summary>Another activation wrote first.</summary>
    Overtaken,

    /// <summary>The disk is full or the record is too large.</summary>
    Refused,
}

/// <summary>Simulated store of all records, with compare-and-swap. Its disk is full at times, and its records may be lost or rolled back.</summary>
internal sealed class SimulatedRecords
{
    private readonly Dictionary<string, (long Version, object Value)> _records = [];

    public bool IsFull { get; set; }

    public long VersionOf(string key) => _records.GetValueOrDefault(key).Version;

    public T? Read<T>(string key)
        where T : class => (T?)_records.GetValueOrDefault(key).Value;

    public Outcome Write(string key, long version, object value)
    {
        if (VersionOf(key) != version)
        {
            return Outcome.Overtaken;
        }

        if (IsFull)
        {
            return Outcome.Refused;
        }

        _records[key] = (version + 1, value);
        return Outcome.Written;
    }

    public void Lose() => _records.Clear();

    /// <summary>Makes a backup of the records whose keys match, and returns the action that restores it.</summary>
    public Action BackUp(Func<string, bool> matches)
    {
        var backup = _records.Where(record => matches(record.Key)).ToList();
        return () =>
        {
            _records.Keys.Where(matches).ToList().ForEach(key => _records.Remove(key));
            backup.ForEach(record => _records.Add(record.Key, record.Value));
        };
    }
}

/// <summary>Simulated folder of a sweep, which survives the loss of the records.</summary>
internal sealed class SimulatedDisk
{
    private readonly Dictionary<string, CheckpointEntry>[] _trials =
    [
        .. Enumerable.Range(0, SimulatedCluster.TrialCount).Select(_ => new Dictionary<string, CheckpointEntry>()),
    ];
    private readonly HashSet<(int Trial, string Name)> _damaged = [];

    /// <summary>Stands for the images of the sweep in this folder. Sweeps with the same settings have other weights because of them.</summary>
    public object Images { get; private init; } = new();

    public bool HasSpec { get; set; }

    public FolderMark Mark { get; set; } = FolderMark.None;

    /// <summary>The sweep in decisions.jsonl. Null if there is no such file.</summary>
    public CoordinatorState? Decisions { get; set; }

    /// <summary>Checkpoints that the invariants don't ask for, because they are damaged.</summary>
    public HashSet<(int Trial, string Name)> Excused { get; private init; } = [];

    public SimulatedDisk Copy()
    {
        var copy = new SimulatedDisk
        {
            Images = Images,
            HasSpec = HasSpec,
            Mark = Mark,
            Decisions = Decisions,
            Excused = [.. Excused],
        };
        copy._damaged.UnionWith(_damaged);
        for (var trial = 0; trial < _trials.Length; trial++)
        {
            copy._trials[trial] = new(_trials[trial]);
        }

        return copy;
    }

    public bool Has(int trial, string name) => _trials[trial].ContainsKey(name);

    public List<CheckpointEntry> Intact(int trial) =>
        [.. _trials[trial].Values.Where(entry => !_damaged.Contains((trial, entry.Name)))];

    public CheckpointEntry? FindIntact(int trial, string? name) => Intact(trial).Find(entry => entry.Name == name);

    public CheckpointEntry Write(int trial, int step, uint epoch, SimulatedWorker worker)
    {
        var name = CheckpointName.Format(step, epoch);
        var metrics = new Dictionary<string, double> { ["loss_g"] = step };
        var weights = $"{worker.Weights}";
        _trials[trial]
            .TryAdd(
                name,
                new CheckpointEntry(
                    name,
                    name,
                    $"{trial}:{name}",
                    step,
                    epoch,
                    metrics,
                    weights,
                    weights,
                    DateTimeOffset.UnixEpoch
                )
                {
                    HardwareClass = worker.Device.HardwareClass,
                    IsInexact = worker.IsInexact,
                }
            );
        return _trials[trial][name];
    }

    public void Damage(int trial, string name) => _damaged.Add((trial, name));

    public void Delete(int trial, string name) => _trials[trial].Remove(name);

    /// <summary>Repairs a trial's checkpoints from a backup.</summary>
    public void Restore(int trial, IEnumerable<CheckpointEntry> recorded)
    {
        _damaged.RemoveWhere(one => one.Trial == trial);
        foreach (var entry in recorded)
        {
            _trials[trial].TryAdd(entry.Name, entry);
        }
    }

    public FoundCheckpoints Scan(int trial, TrialState state)
    {
        return FoundCheckpoints.Read(_trials[trial].Keys, state.GetKnownCheckpoints(), name =>
            FindIntact(trial, name) ?? throw new CheckpointException(CheckpointFault.Damaged, name, "is damaged")
        );
    }
}
