namespace DivCo.Collectives.Exchange;

/// <summary>The operations that all ranks of a quorum run together.</summary>
internal enum Collective
{
    AllReduce,
    GatherSlices,
    GatherRecords,
    Swap,
    Direct,
}
