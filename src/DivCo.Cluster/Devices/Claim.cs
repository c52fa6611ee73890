namespace DivCo.Cluster.Devices;

/// <summary>An entry of the queue. A trial claims its fewest workers in each group that suits it, and each larger size of a range.</summary>
/// <param name="from">The workers that the trial must have got from its earlier claims.</param>
/// <param name="to">The workers that the trial has if this claim is met.</param>
internal sealed class Claim(Contender trial, string group, int from, int to)
{
    public Contender Trial => trial;

    public string Group => group;

    public int From => from;

    public int To => to;

    public int Devices => (to - from) * trial.Request.Threads;

    public bool IsGrowth => from > 0;

    /// <summary>True for further workers of a trial that has got exactly those before them, in this group.</summary>
    public bool IsNext => IsGrowth && trial.Seats.Count == from && trial.Seats[0].Device.Group == group;

    /// <summary>True for running workers that get no time slice. They come first among the claims of their priority.</summary>
    public bool KeepsItsTurn => trial.Request.LosesState && trial.IsRunning(this);

    /// <summary>The owner's <see cref="RecentUse"/> of the group.</summary>
    public double OwnerUse { get; set; }

    /// <summary>The number of devices that the owner's earlier claims in the group need.</summary>
    public int Ahead { get; set; }

    /// <summary>Orders the claims of one priority. The lowest comes first.</summary>
    public double Share { get; set; }

    /// <summary>The share that the claim would have if it were a trial of its own. It orders the ranges among themselves.</summary>
    public double ShareAlone { get; set; }

    /// <summary>The place in the queue, from 1.</summary>
    public int Place { get; set; }

    /// <summary>True for further workers that any trial gets before a running one has to pause.</summary>
    public bool IsSpare { get; set; }
}
