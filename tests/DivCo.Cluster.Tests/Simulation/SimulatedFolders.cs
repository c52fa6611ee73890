using DivCo.Cluster.Sweeps;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>
/// The place of the sweep's folder in the results, and the faults that happen to it. A user removes the folder, or replaces it by
/// that of another sweep or by an earlier copy. Its volume is away for a while. Only schedules with an even number have these faults.
/// </summary>
internal sealed class SimulatedFolders(SimulatedCluster cluster, int seed, Mistake mistake)
{
    private const int FirstTick = 3;

    /// <summary>Its own stream, so that the other faults of a schedule don't depend on these.</summary>
    private readonly Random _chance = new(~seed);

    /// <summary>For each identity, the <see cref="SimulatedDisk.Images"/> of the folder that its record was made for.</summary>
    private readonly Dictionary<string, object> _images = [];

    private SimulatedDisk? _copy;
    private int _names;

    public SimulatedDisk Current { get; private set; } = new();

    public bool IsMounted { get; private set; } = true;

    /// <summary>If false, the folder also lacks its decisions, so that the records and the checkpoints are all that there is.</summary>
    public bool HasFaults => seed % 2 == 0;

    public string CreateName() => $"{seed}-{++_names}";

    /// <summary>Creates the folder if it's missing, and returns the identity for a new record of it.</summary>
    public string Claim()
    {
        var identity = CreateName();
        _images[identity] = Current.Images;
        Current.HasSpec = true;
        return identity;
    }

    public FolderContent Inspect() =>
        IsMounted
            ? new("the folder", Current.Mark.Identity, Current.HasSpec)
            : new("the folder", null, false) { Doubt = "not mounted" };

    /// <returns>Null if the volume isn't mounted.</returns>
    public FolderMark? Look() => IsMounted ? Current.Mark : null;

    /// <summary>Returns what a trial or a worker finds when it checks its claim.</summary>
    public Ownership Check(string? identity) =>
        mistake == Mistake.TrialTrustsTheName && IsMounted ? Ownership.Own : Inspect().Judge(identity);

    public bool FailsToWrite() => HasFaults && cluster.Happens(0.1);

    public void WriteCopy(FolderMark mark, CoordinatorState state)
    {
        CheckWriter("a record", _images[mark.Identity!]);
        Current.Mark = HasFaults ? mark : FolderMark.None with { Identity = mark.Identity };
        Current.Decisions = HasFaults ? state : null;
    }

    /// <summary>Checks that whoever changes the folder has the images of the sweep in it. The product never sees these.</summary>
    public void CheckWriter(string who, object? images)
    {
        if (images != Current.Images)
        {
            cluster.Invariants.Report($"{who} of another sweep writes into the folder");
        }
    }

    /// <param name="isFaulty">False if the time of the faults is over.</param>
    public void Disturb(int tick, bool isFaulty)
    {
        if (!HasFaults || !isFaulty || tick < FirstTick)
        {
            IsMounted = true;
            return;
        }

        IsMounted = IsMounted ? _chance.Next(80) > 0 : _chance.Next(5) == 0;
        switch (IsMounted ? _chance.Next(100) : -1)
        {
            case 0 or 1:
                Replace("is removed", new SimulatedDisk());
                break;
            case 2 or 3:
                Replace(
                    "is replaced by another sweep's",
                    cluster.TrainElsewhere(_chance.Next(), ticks: _chance.Next(4, 30))
                );
                break;
            // If the folder and the sweep's record both go back to one turn, nothing shows that the trials' records are ahead of them.
            case > 3 and < 12 when !cluster.RollsBack:
                CopyOrRestore();
                break;
        }
    }

    /// <summary>Makes a backup of the folder. If there is one, and the sweep has gone on since, restores it while the servers are down.</summary>
    private void CopyOrRestore()
    {
        if (_copy is null)
        {
            _copy = Current.Decisions is null ? null : Current.Copy();
        }
        else if (_copy.Mark.Identity == Current.Mark.Identity && _copy.Mark.Turn + 1 < Current.Mark.Turn)
        {
            cluster.KillAll();
            Replace("is replaced by an earlier copy", _copy);
            _copy = null;
        }
    }

    private void Replace(string what, SimulatedDisk folder)
    {
        cluster.Log(() => $"the folder {what}");
        Current = folder;
        cluster.Invariants.ForgetFolder();
    }
}
