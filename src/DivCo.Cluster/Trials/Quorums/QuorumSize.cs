namespace DivCo.Cluster.Trials;

/// <summary>The minimum and maximum number of devices that a trial may train on. They're equal if the number is fixed.</summary>
internal readonly record struct QuorumSize(int Min, int Max);
